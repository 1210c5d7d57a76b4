use etcd_client::Client;
use quorate_sim_app::Test;

#[test]
fn an_acknowledged_put_survives_faults() {
    Test::new().run(async |sim| {
        let mut client = Client::from_channel(sim.channel().into(), None).await?;
        while client.put("key", "value", None).await.is_err() {}
        madsim::time::sleep(std::time::Duration::from_secs(5)).await;
        sim.heal().await;
        assert_eq!(client.get("key", None).await?.kvs()[0].value(), b"value");
        Ok(())
    });
}
