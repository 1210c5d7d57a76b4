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
enum Who {
    Nobody,
    Root,
    Ann,
    Bob,
    /// A token that was never issued.
    Liar,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    LogIn(&'static str, &'static str),
    Enable,
    Disable,
    AddUser(&'static str, &'static str),
    AddUserWithout(&'static str),
    DeleteUser(&'static str),
    Password(&'static str, &'static str),
    User(&'static str),
    Users,
    Give(&'static str, &'static str),
    Take(&'static str, &'static str),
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

use Step::*;
use Who::*;

#[rustfmt::skip]
const STEPS: &[(Who, Step)] = &[
    (Nobody, LogIn("root", "r")), (Nobody, Enable), (Nobody, AddUser("", "x")),
    (Nobody, AddUser("root", "r")), (Nobody, AddUser("root", "r")), (Nobody, Enable),
    (Nobody, Give("root", "none")), (Nobody, Give("none", "root")), (Nobody, Give("root", "root")),
    (Nobody, Give("root", "root")), (Nobody, User("root")), (Nobody, User("none")),
    (Nobody, AddRole("")), (Nobody, AddRole("dev")), (Nobody, AddRole("dev")), (Nobody, Role("none")),
    (Nobody, Allow("none", 0, "a", "")), 
    (Nobody, Allow("dev", 2, "a", "c")),
    (Nobody, Allow("dev", 0, "c", "e")), (Nobody, Allow("dev", 1, "k", "")), (Nobody, Role("dev")),
    (Nobody, Allow("dev", 0, "k", "")), (Nobody, Role("dev")), (Nobody, Forbid("dev", "k", "l")),
    (Nobody, Forbid("dev", "k", "")), (Nobody, Role("dev")),
    (Nobody, AddUser("ann", "a")), (Nobody, Give("ann", "dev")), (Nobody, AddUserWithout("bob")),
    (Nobody, Users), (Nobody, Roles), (Nobody, Role("root")), (Nobody, AddRole("root")),
    (Nobody, Put("x", false)), (Nobody, Enable), (Nobody, Get("a", "")),
    (Nobody, Put("a", false)), (Nobody, Users), (Liar, Get("a", "")), (Liar, Put("a", false)),
    (Nobody, LogIn("root", "wrong")), (Nobody, LogIn("none", "r")), (Nobody, LogIn("bob", "")),
    (Root, LogIn("root", "r")), (Ann, LogIn("ann", "a")), (Root, Put("x", false)), (Root, Enable),
    (Ann, Put("a", false)), (Ann, Put("a", true)), (Ann, Put("d", false)), (Ann, Put("x", false)),
    (Ann, Get("b", "d")), (Ann, Get("a", "e")), (Ann, Get("a", "f")), (Ann, Get("a", "\0")),
    (Ann, Get("\0", "\0")), (Ann, Delete("a", "c")), (Ann, Delete("a", "d")), (Root, Compact),
    (Root, Hash), (Ann, User("ann")), (Ann, User("root")), (Ann, Role("dev")),
    (Ann, Role("root")), (Ann, Users), (Ann, AddUser("eve", "e")), (Ann, Disable),
    (Root, DeleteUser("root")), (Root, DeleteRole("root")), (Root, Take("root", "root")),
    (Root, Take("ann", "none")), (Root, Take("none", "dev")), (Root, Take("ann", "dev")),
    (Ann, Get("a", "")), (Root, Give("ann", "dev")), (Ann, Get("a", "")),
    (Root, Password("ann", "new")), (Ann, Get("a", "")), (Nobody, LogIn("ann", "a")),
    (Ann, LogIn("ann", "new")), (Ann, Get("a", "")), (Root, Password("none", "x")),
    (Root, DeleteRole("dev")), (Root, DeleteRole("dev")), (Root, User("ann")), (Ann, Get("a", "")),
    (Root, DeleteUser("ann")), (Root, DeleteUser("ann")), (Ann, Get("a", "")), (Bob, Get("a", "")),
    (Root, Disable), (Nobody, Disable), (Nobody, Get("a", "")), (Nobody, LogIn("root", "r")),
    (Nobody, DeleteUser("root")), (Nobody, Enable), (Nobody, Users),
];

/// One of the two servers, with a caller for each user.
struct Side {
    nobody: Caller,
    root: Caller,
    ann: Caller,
}

impl Side {
    fn new(url: &str) -> Self {
        let nobody = Caller::to(url);
        Self { root: nobody.clone(), ann: nobody.clone(), nobody }
    }

    /// Runs a step, and summarizes the response without the fields that vary between runs.
    async fn take(&mut self, who: Who, step: Step) -> String {
        let caller = match who {
            Nobody | Bob => self.nobody.clone(),
            Root => self.root.clone(),
            Ann => self.ann.clone(),
            Liar => self.nobody.with("AAAAAAAAAAAAAAAA.1"),
        };
        if let LogIn(name, password) = step {
            let told = self.nobody.log_in(name, password).await;
            return match (told, who) {
                (Ok(caller), Root) => {
                    self.root = caller;
                    "logged in".to_owned()
                }
                (Ok(caller), Ann) => {
                    self.ann = caller;
                    "logged in".to_owned()
                }
                (Ok(_), _) => "logged in".to_owned(),
                (Err(status), _) => refusal(&status),
            };
        }
        caller.step(step).await.unwrap_or_else(|status| refusal(&status))
    }
}

fn refusal(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

impl Caller {
    async fn step(&self, step: Step) -> Result<String, Status> {
        let text = str::to_owned;
        let bytes = |text: &'static str| text.into();
        Ok(match step {
            LogIn(..) => unreachable!("handled by the caller"),
            Enable => shown(
                self.ask::<_, AuthEnableResponse>("Auth/AuthEnable", AuthEnableRequest {}).await?,
            ),
            Disable => shown(
                self.ask::<_, AuthDisableResponse>("Auth/AuthDisable", AuthDisableRequest {})
                    .await?,
            ),
            AddUser(name, password) => {
                let (name, password) = (text(name), text(password));
                let add = AuthUserAddRequest { name, password, ..Default::default() };
                shown(self.ask::<_, AuthUserAddResponse>("Auth/UserAdd", add).await?)
            }
            AddUserWithout(name) => {
                let options = Some(UserAddOptions { no_password: true });
                let add = AuthUserAddRequest { name: text(name), options, ..Default::default() };
                shown(self.ask::<_, AuthUserAddResponse>("Auth/UserAdd", add).await?)
            }
            DeleteUser(name) => {
                let delete = AuthUserDeleteRequest { name: text(name) };
                shown(self.ask::<_, AuthUserDeleteResponse>("Auth/UserDelete", delete).await?)
            }
            Password(name, password) => {
                let (name, password) = (text(name), text(password));
                let new = AuthUserChangePasswordRequest { name, password, ..Default::default() };
                let told =
                    self.ask::<_, AuthUserChangePasswordResponse>("Auth/UserChangePassword", new);
                shown(told.await?)
            }
            User(name) => {
                let get = AuthUserGetRequest { name: text(name) };
                format!(
                    "{:?}",
                    self.ask::<_, AuthUserGetResponse>("Auth/UserGet", get).await?.roles
                )
            }
            Users => {
                let told =
                    self.ask::<_, AuthUserListResponse>("Auth/UserList", AuthUserListRequest {});
                format!("{:?}", told.await?.users)
            }
            Give(user, role) => {
                let give = AuthUserGrantRoleRequest { user: text(user), role: text(role) };
                shown(self.ask::<_, AuthUserGrantRoleResponse>("Auth/UserGrantRole", give).await?)
            }
            Take(name, role) => {
                let take = AuthUserRevokeRoleRequest { name: text(name), role: text(role) };
                shown(self.ask::<_, AuthUserRevokeRoleResponse>("Auth/UserRevokeRole", take).await?)
            }
            AddRole(name) => {
                let add = AuthRoleAddRequest { name: text(name) };
                shown(self.ask::<_, AuthRoleAddResponse>("Auth/RoleAdd", add).await?)
            }
            DeleteRole(role) => {
                let delete = AuthRoleDeleteRequest { role: text(role) };
                shown(self.ask::<_, AuthRoleDeleteResponse>("Auth/RoleDelete", delete).await?)
            }
            Role(role) => {
                let get = AuthRoleGetRequest { role: text(role) };
                format!("{:?}", self.ask::<_, AuthRoleGetResponse>("Auth/RoleGet", get).await?.perm)
            }
            Roles => {
                let told =
                    self.ask::<_, AuthRoleListResponse>("Auth/RoleList", AuthRoleListRequest {});
                format!("{:?}", told.await?.roles)
            }
            Allow(name, perm_type, key, end) => {
                let perm = Some(Permission { perm_type, key: bytes(key), range_end: bytes(end) });
                let allow = AuthRoleGrantPermissionRequest { name: text(name), perm };
                let told = self
                    .ask::<_, AuthRoleGrantPermissionResponse>("Auth/RoleGrantPermission", allow);
                shown(told.await?)
            }
            Forbid(role, key, end) => {
                let (key, range_end) = (bytes(key), bytes(end));
                let forbid = AuthRoleRevokePermissionRequest { role: text(role), key, range_end };
                let told = self.ask::<_, AuthRoleRevokePermissionResponse>(
                    "Auth/RoleRevokePermission",
                    forbid,
                );
                shown(told.await?)
            }
            Get(key, end) => {
                let range =
                    RangeRequest { key: bytes(key), range_end: bytes(end), ..Default::default() };
                let told = self.ask::<_, RangeResponse>("KV/Range", range).await?;
                format!("{} pairs at {}", told.count, told.header.unwrap().revision)
            }
            Put(key, prev_kv) => {
                let put = PutRequest { key: bytes(key), prev_kv, ..Default::default() };
                let told = self.ask::<_, PutResponse>("KV/Put", put).await?;
                format!("{:?} at {}", told.prev_kv, told.header.unwrap().revision)
            }
            Delete(key, end) => {
                let (key, range_end) = (bytes(key), bytes(end));
                let delete = DeleteRangeRequest { key, range_end, prev_kv: false };
                format!(
                    "{} deleted",
                    self.ask::<_, DeleteRangeResponse>("KV/DeleteRange", delete).await?.deleted
                )
            }
            Compact => {
                let compact = CompactionRequest { revision: 1, physical: false };
                self.ask::<_, CompactionResponse>("KV/Compact", compact).await?;
                "compacted".to_owned()
            }
            Hash => {
                self.ask::<_, HashKvResponse>("Maintenance/HashKV", HashKvRequest::default())
                    .await?;
                "hashed".to_owned()
            }
        })
    }
}

/// Summarizes a response by the revision in its header.
fn shown(told: impl std::fmt::Debug) -> String {
    let told = format!("{told:?}");
    let revision = told.split("revision: ").nth(1).and_then(|rest| rest.split(',').next());
    format!("done at {}", revision.unwrap_or("no revision"))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_changes_get_the_same_answers() {
    let Some(etcd) = Etcd::start("the_same_changes_get_the_same_answers") else { return };
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let mut sides =
        [Side::new(&server.client_url), Side::new(&format!("http://{}", etcd.endpoint))];
    let mut different = Vec::new();
    for (place, (who, step)) in STEPS.iter().enumerate() {
        let ours = sides[0].take(*who, *step).await;
        let theirs = sides[1].take(*who, *step).await;
        if ours != theirs {
            different
                .push(format!("{place}: {who:?} {step:?}\n  ours    {ours}\n  etcd's  {theirs}"));
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
}
