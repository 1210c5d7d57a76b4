//! Differential test of users and roles: Quorate and etcd must return the same responses and
//! errors.
//!
//! Debian ships etcd 3.4, while Quorate follows 3.6, so the steps avoid their differences. etcd
//! 3.4:
//!
//! - has no `AuthStatus`;
//! - lets any client list members, grant leases and compact;
//! - accepts permissions for empty ranges, and crashes on a grant without a permission;
//! - reports no permissions for `root`;
//! - rejects old tokens even while authentication is disabled.

use quorate_core::api::authpb::Permission;
use quorate_core::api::authpb::UserAddOptions;
use quorate_core::api::etcdserverpb::*;
use tonic::Status;

use crate::common::Server;
use crate::common::etcd::Etcd;
use crate::users::Caller;

/// Selects the token that a step sends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Identity {
    Anon,
    Root,
    Ann,
    Bob,
    /// A token that was never issued.
    Forged,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    LogIn(&'static str, &'static str),
    Enable,
    Disable,
    AddUser(&'static str, &'static str),
    AddPasswordlessUser(&'static str),
    DeleteUser(&'static str),
    Password(&'static str, &'static str),
    User(&'static str),
    Users,
    GrantRole(&'static str, &'static str),
    RevokeRole(&'static str, &'static str),
    AddRole(&'static str),
    DeleteRole(&'static str),
    Role(&'static str),
    Roles,
    /// Grants a permission: role, type (0 = read, 1 = write, 2 = both), key and range end.
    Allow(&'static str, i32, &'static str, &'static str),
    Forbid(&'static str, &'static str, &'static str),
    Get(&'static str, &'static str),
    Put(&'static str, bool),
    Delete(&'static str, &'static str),
    Compact,
    Hash,
}

use Identity::*;
use Step::*;

#[rustfmt::skip]
const STEPS: &[(Identity, Step)] = &[
    (Anon, LogIn("root", "r")), (Anon, Enable), (Anon, AddUser("", "x")),
    (Anon, AddUser("root", "r")), (Anon, AddUser("root", "r")), (Anon, Enable),
    (Anon, GrantRole("root", "none")), (Anon, GrantRole("none", "root")), (Anon, GrantRole("root", "root")),
    (Anon, GrantRole("root", "root")), (Anon, User("root")), (Anon, User("none")),
    (Anon, AddRole("")), (Anon, AddRole("dev")), (Anon, AddRole("dev")), (Anon, Role("none")),
    (Anon, Allow("none", 0, "a", "")), 
    (Anon, Allow("dev", 2, "a", "c")),
    (Anon, Allow("dev", 0, "c", "e")), (Anon, Allow("dev", 1, "k", "")), (Anon, Role("dev")),
    (Anon, Allow("dev", 0, "k", "")), (Anon, Role("dev")), (Anon, Forbid("dev", "k", "l")),
    (Anon, Forbid("dev", "k", "")), (Anon, Role("dev")),
    (Anon, AddUser("ann", "a")), (Anon, GrantRole("ann", "dev")), (Anon, AddPasswordlessUser("bob")),
    (Anon, Users), (Anon, Roles), (Anon, Role("root")), (Anon, AddRole("root")),
    (Anon, Put("x", false)), (Anon, Enable), (Anon, Get("a", "")),
    (Anon, Put("a", false)), (Anon, Users), (Forged, Get("a", "")), (Forged, Put("a", false)),
    (Anon, LogIn("root", "wrong")), (Anon, LogIn("none", "r")), (Anon, LogIn("bob", "")),
    (Root, LogIn("root", "r")), (Ann, LogIn("ann", "a")), (Root, Put("x", false)), (Root, Enable),
    (Ann, Put("a", false)), (Ann, Put("a", true)), (Ann, Put("d", false)), (Ann, Put("x", false)),
    (Ann, Get("b", "d")), (Ann, Get("a", "e")), (Ann, Get("a", "f")), (Ann, Get("a", "\0")),
    (Ann, Get("\0", "\0")), (Ann, Delete("a", "c")), (Ann, Delete("a", "d")), (Root, Compact),
    (Root, Hash), (Ann, User("ann")), (Ann, User("root")), (Ann, Role("dev")),
    (Ann, Role("root")), (Ann, Users), (Ann, AddUser("eve", "e")), (Ann, Disable),
    (Root, DeleteUser("root")), (Root, DeleteRole("root")), (Root, RevokeRole("root", "root")),
    (Root, RevokeRole("ann", "none")), (Root, RevokeRole("none", "dev")), (Root, RevokeRole("ann", "dev")),
    (Ann, Get("a", "")), (Root, GrantRole("ann", "dev")), (Ann, Get("a", "")),
    (Root, Password("ann", "new")), (Ann, Get("a", "")), (Anon, LogIn("ann", "a")),
    (Ann, LogIn("ann", "new")), (Ann, Get("a", "")), (Root, Password("none", "x")),
    (Root, DeleteRole("dev")), (Root, DeleteRole("dev")), (Root, User("ann")), (Ann, Get("a", "")),
    (Root, DeleteUser("ann")), (Root, DeleteUser("ann")), (Ann, Get("a", "")), (Bob, Get("a", "")),
    (Root, Disable), (Anon, Disable), (Anon, Get("a", "")), (Anon, LogIn("root", "r")),
    (Anon, DeleteUser("root")), (Anon, Enable), (Anon, Users),
];

/// One of the two servers, with a caller for each user.
struct Side {
    anonymous: Caller,
    root: Caller,
    ann: Caller,
}

impl Side {
    fn new(url: &str) -> Self {
        let anonymous = Caller::connect(url);
        Self { root: anonymous.clone(), ann: anonymous.clone(), anonymous }
    }

    /// Runs a step, and summarizes the response without the fields that vary between runs.
    async fn run_step(&mut self, identity: Identity, step: Step) -> String {
        let caller = match identity {
            Anon | Bob => self.anonymous.clone(),
            Root => self.root.clone(),
            Ann => self.ann.clone(),
            Forged => self.anonymous.with_token("AAAAAAAAAAAAAAAA.1"),
        };
        if let LogIn(name, password) = step {
            let response = self.anonymous.authenticate(name, password).await;
            return match (response, identity) {
                (Ok(caller), Root) => {
                    self.root = caller;
                    "logged in".to_owned()
                }
                (Ok(caller), Ann) => {
                    self.ann = caller;
                    "logged in".to_owned()
                }
                (Ok(_), _) => "logged in".to_owned(),
                (Err(status), _) => format_error(&status),
            };
        }
        caller.step(step).await.unwrap_or_else(|status| format_error(&status))
    }
}

fn format_error(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

impl Caller {
    async fn step(&self, step: Step) -> Result<String, Status> {
        let text = str::to_owned;
        let bytes = |text: &'static str| text.into();
        Ok(match step {
            LogIn(..) => unreachable!("handled by the caller"),
            Enable => summarize(
                self.unary::<_, AuthEnableResponse>("Auth/AuthEnable", AuthEnableRequest {})
                    .await?,
            ),
            Disable => summarize(
                self.unary::<_, AuthDisableResponse>("Auth/AuthDisable", AuthDisableRequest {})
                    .await?,
            ),
            AddUser(name, password) => {
                let (name, password) = (text(name), text(password));
                let add = AuthUserAddRequest { name, password, ..Default::default() };
                summarize(self.unary::<_, AuthUserAddResponse>("Auth/UserAdd", add).await?)
            }
            AddPasswordlessUser(name) => {
                let options = Some(UserAddOptions { no_password: true });
                let add = AuthUserAddRequest { name: text(name), options, ..Default::default() };
                summarize(self.unary::<_, AuthUserAddResponse>("Auth/UserAdd", add).await?)
            }
            DeleteUser(name) => {
                let delete = AuthUserDeleteRequest { name: text(name) };
                summarize(self.unary::<_, AuthUserDeleteResponse>("Auth/UserDelete", delete).await?)
            }
            Password(name, password) => {
                let (name, password) = (text(name), text(password));
                let new = AuthUserChangePasswordRequest { name, password, ..Default::default() };
                let response =
                    self.unary::<_, AuthUserChangePasswordResponse>("Auth/UserChangePassword", new);
                summarize(response.await?)
            }
            User(name) => {
                let get = AuthUserGetRequest { name: text(name) };
                format!(
                    "{:?}",
                    self.unary::<_, AuthUserGetResponse>("Auth/UserGet", get).await?.roles
                )
            }
            Users => {
                let response =
                    self.unary::<_, AuthUserListResponse>("Auth/UserList", AuthUserListRequest {});
                format!("{:?}", response.await?.users)
            }
            GrantRole(user, role) => {
                let grant = AuthUserGrantRoleRequest { user: text(user), role: text(role) };
                summarize(
                    self.unary::<_, AuthUserGrantRoleResponse>("Auth/UserGrantRole", grant).await?,
                )
            }
            RevokeRole(name, role) => {
                let revoke = AuthUserRevokeRoleRequest { name: text(name), role: text(role) };
                summarize(
                    self.unary::<_, AuthUserRevokeRoleResponse>("Auth/UserRevokeRole", revoke)
                        .await?,
                )
            }
            AddRole(name) => {
                let add = AuthRoleAddRequest { name: text(name) };
                summarize(self.unary::<_, AuthRoleAddResponse>("Auth/RoleAdd", add).await?)
            }
            DeleteRole(role) => {
                let delete = AuthRoleDeleteRequest { role: text(role) };
                summarize(self.unary::<_, AuthRoleDeleteResponse>("Auth/RoleDelete", delete).await?)
            }
            Role(role) => {
                let get = AuthRoleGetRequest { role: text(role) };
                format!(
                    "{:?}",
                    self.unary::<_, AuthRoleGetResponse>("Auth/RoleGet", get).await?.perm
                )
            }
            Roles => {
                let response =
                    self.unary::<_, AuthRoleListResponse>("Auth/RoleList", AuthRoleListRequest {});
                format!("{:?}", response.await?.roles)
            }
            Allow(name, perm_type, key, end) => {
                let perm = Some(Permission { perm_type, key: bytes(key), range_end: bytes(end) });
                let allow = AuthRoleGrantPermissionRequest { name: text(name), perm };
                let response = self
                    .unary::<_, AuthRoleGrantPermissionResponse>("Auth/RoleGrantPermission", allow);
                summarize(response.await?)
            }
            Forbid(role, key, end) => {
                let (key, range_end) = (bytes(key), bytes(end));
                let forbid = AuthRoleRevokePermissionRequest { role: text(role), key, range_end };
                let response = self.unary::<_, AuthRoleRevokePermissionResponse>(
                    "Auth/RoleRevokePermission",
                    forbid,
                );
                summarize(response.await?)
            }
            Get(key, end) => {
                let range =
                    RangeRequest { key: bytes(key), range_end: bytes(end), ..Default::default() };
                let response = self.unary::<_, RangeResponse>("KV/Range", range).await?;
                format!("{} pairs at {}", response.count, response.header.unwrap().revision)
            }
            Put(key, prev_kv) => {
                let put = PutRequest { key: bytes(key), prev_kv, ..Default::default() };
                let response = self.unary::<_, PutResponse>("KV/Put", put).await?;
                format!("{:?} at {}", response.prev_kv, response.header.unwrap().revision)
            }
            Delete(key, end) => {
                let (key, range_end) = (bytes(key), bytes(end));
                let delete = DeleteRangeRequest { key, range_end, prev_kv: false };
                format!(
                    "{} deleted",
                    self.unary::<_, DeleteRangeResponse>("KV/DeleteRange", delete).await?.deleted
                )
            }
            Compact => {
                let compact = CompactionRequest { revision: 1, physical: false };
                self.unary::<_, CompactionResponse>("KV/Compact", compact).await?;
                "compacted".to_owned()
            }
            Hash => {
                self.unary::<_, HashKvResponse>("Maintenance/HashKV", HashKvRequest::default())
                    .await?;
                "hashed".to_owned()
            }
        })
    }
}

/// Summarizes a response by the revision in its header.
fn summarize(response: impl std::fmt::Debug) -> String {
    let response = format!("{response:?}");
    let revision = response.split("revision: ").nth(1).and_then(|rest| rest.split(',').next());
    format!("done at {}", revision.unwrap_or("no revision"))
}

#[tokio::test(flavor = "multi_thread")]
async fn auth_responses_match_etcd() {
    let Some(etcd) = Etcd::start("auth_responses_match_etcd") else { return };
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let mut sides =
        [Side::new(&server.client_url), Side::new(&format!("http://{}", etcd.endpoint))];
    let mut differences = Vec::new();
    for (index, (identity, step)) in STEPS.iter().enumerate() {
        let ours = sides[0].run_step(*identity, *step).await;
        let theirs = sides[1].run_step(*identity, *step).await;
        if ours != theirs {
            differences.push(format!(
                "{index}: {identity:?} {step:?}\n  ours    {ours}\n  etcd's  {theirs}"
            ));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
