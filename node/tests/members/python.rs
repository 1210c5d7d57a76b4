//! Runs the Python etcd clients in `tests/clients/`, over mTLS and over the JSON gateway.
//!
//! They need packages from PyPI, so these tests run only with `--ignored`.

use crate::common::etcd::is_installed;
use crate::common::python::Python;
use crate::common::secured::Secured;
use crate::common::{Server, wait};

#[test]
#[ignore = "gets packages from PyPI"]
fn a_python_program_works_over_mutual_tls() {
    let python = Python::with("tests/clients/requirements.txt");
    for secured in Secured::each("a_python_program_works_over_mutual_tls") {
        let (url, certificates) = (secured.url(0), secured.ca.path(""));
        let (_, port) = url.rsplit_once(':').unwrap();
        python.run(&["tests/clients/etcd3_over_tls.py", port, &certificates]);
    }
}

#[test]
#[ignore = "gets packages from PyPI"]
fn a_python_program_works_over_the_json_gateway() {
    let python = Python::with("tests/clients/requirements_http.txt");
    let etcd = is_installed("a_python_program_works_over_the_json_gateway");
    for mut server in
        [Some(Server::single()), etcd.then(|| Server::single().into_etcd())].into_iter().flatten()
    {
        server.start();
        wait("the server", || {
            server.try_get("/health").is_ok_and(|response| response.0 == 200).then_some(())
        });
        let (_, port) = server.client_url.rsplit_once(':').unwrap();
        python.run(&["tests/clients/etcd3gw_over_http.py", port]);
    }
}
