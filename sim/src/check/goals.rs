//! Goals of speed. A run that misses one has broken no promise, so it goes on, and a hunt lists it apart and stays green.
//!
//! The tests demand them of their fixed seeds, and a planted mistake counts as caught if it misses one.

/// No request waits while the cluster has capacity.
pub const USES_CAPACITY: &str = "no request waits while the cluster has capacity";
/// Under overload, an occasional client waits for few batches.
pub const SHARES_OVERLOAD: &str = "a busy client delays others only briefly";
/// A member that returns gets each block about once, and soon.
pub const RETURNS_QUICKLY: &str = "a member catches up as fast as its link allows";
/// An outage does not slow down the next failover.
pub const TIMEOUTS_RECOVER: &str = "timeouts return to normal";
/// A hand-over takes less than a quarter of the timeout.
pub const HANDS_OVER: &str = "a planned stop or transfer pauses writes only briefly";
/// A far leader yields within a minute.
pub const LEADS_FROM_NEAR: &str = "the lead moves to where the quorum is";
/// A change of members or limits in a healthy cluster waits for no timeout.
pub const CHANGES_QUICKLY: &str = "writes pause briefly";
/// Clients hear of new voters without asking.
pub const CLIENTS_FOLLOW: &str = "clients follow changes";
/// On slow links a write takes the time of a few transfers, and a crashed leader is replaced as soon as its connections time out.
pub const FEW_TRANSFERS: &str = "slow links delay a write only by a few transfers";
/// Without faults, a large value crosses each link only a few times.
pub const FEW_COPIES: &str = "a large value is sent only a few times";

/// Whether the property of this name is a goal.
pub(super) fn is_goal(property: &str) -> bool {
    [
        USES_CAPACITY,
        SHARES_OVERLOAD,
        RETURNS_QUICKLY,
        TIMEOUTS_RECOVER,
        HANDS_OVER,
        LEADS_FROM_NEAR,
        CHANGES_QUICKLY,
        CLIENTS_FOLLOW,
        FEW_TRANSFERS,
        FEW_COPIES,
    ]
    .contains(&property)
}
