//! How the router identifies the user of a call.

use quorate_core::api::etcdserverpb::PutRequest;
use quorate_core::api::{Credentials, TokenId};
use quorate_core::router::{Call, Caller, Next, Request, Route};
use quorate_testkit::single_member::LIMITS;

/// Auth may just have been enabled through another member, which issued the token. Without the
/// lookup, the command would run anonymously.
#[test]
fn a_token_is_looked_up_even_if_auth_is_disabled_locally() {
    let begins = |credentials| {
        let put = PutRequest { key: "key".into(), ..Default::default() };
        let caller = Caller::Client { needs_leader: false, credentials };
        Route::new(Call { caller, request: Request::Put(put) }, false, &LIMITS).unwrap().next()
    };
    assert_eq!(begins(Credentials::Token(TokenId([7; 32]))), Next::ReadStore);
    assert_eq!(begins(Credentials::None), Next::Consensus);
}
