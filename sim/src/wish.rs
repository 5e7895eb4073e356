//! The changes that operators may want. Plans and stories name them, and [`crate::operators`] carry them out.

/// A change that operators want.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wish {
    /// The next spare replica becomes a voter.
    Add,
    /// The next spare replica becomes an observer.
    Observe,
    /// The next two spare replicas become observers.
    ObserveTwice,
    /// A replica leaves.
    Remove(Whom),
    /// The next spare replica takes a voter's place.
    Replace(Whom),
    /// A replica gets a new key.
    Rotate(Whom),
    /// A replica gets new addresses.
    Move(Whom),
    /// Batches get another size, or another number of them is in flight.
    Limit,
    /// The view-change timeout doubles.
    DoubleTimeout,
    /// The view-change timeout halves.
    HalveTimeout,
    /// Requests and batches become smaller than the proposal that follows.
    SmallRequests,
    /// An organization joins, adds and revokes clients, and leaves.
    Clients,
    /// The owners read the state of governance, compact the store and recover a key.
    Upkeep,
    /// A replica gets one owner after another while a proposal is open.
    NewOwner,
    /// Something that governance has to deny.
    Abuse(Abuse),
    /// An owner seals a prefix and changes its recipients, while others try to take part.
    Seal,
    /// A guest abandons its seal, and others take it over.
    AbandonSeal,
}

/// The wishes that the command line can ask for.
const NAMED: &[(&str, Wish)] = &[
    ("add", Wish::Add),
    ("observer", Wish::Observe),
    ("two-observers", Wish::ObserveTwice),
    ("remove", Wish::Remove(Whom::Anybody)),
    ("remove-liar", Wish::Remove(Whom::Liar)),
    ("replace", Wish::Replace(Whom::Anybody)),
    ("replace-liar", Wish::Replace(Whom::Liar)),
    ("rotate", Wish::Rotate(Whom::Anybody)),
    ("move", Wish::Move(Whom::Anybody)),
    ("limit", Wish::Limit),
    ("small-requests", Wish::SmallRequests),
    ("clients", Wish::Clients),
    ("upkeep", Wish::Upkeep),
    ("new-owner", Wish::NewOwner),
    ("altered-join", Wish::Abuse(Abuse::AlteredJoin)),
    ("return", Wish::Abuse(Abuse::Return)),
    ("concentration", Wish::Abuse(Abuse::Concentration)),
    ("short-timeout", Wish::Abuse(Abuse::ShortTimeout)),
    ("invented-past", Wish::Abuse(Abuse::InventedPast)),
    ("two-rotations", Wish::Abuse(Abuse::TwoRotations)),
    ("veto", Wish::Abuse(Abuse::Veto)),
    ("trespass", Wish::Abuse(Abuse::Trespass)),
    ("seal", Wish::Seal),
    ("abandon-seal", Wish::AbandonSeal),
];

impl Wish {
    /// The wish of this name.
    ///
    /// # Errors
    /// If there is none; lists the names.
    pub fn named(name: &str) -> Result<Self, String> {
        let names = || NAMED.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        let found = NAMED.iter().find(|(known, _)| *known == name);
        found.map(|(_, wish)| *wish).ok_or_else(|| format!("there are {}", names()))
    }

    /// The wishes that have names.
    pub(crate) fn all_named() -> Vec<Self> {
        NAMED.iter().map(|(_, wish)| *wish).collect()
    }

    /// Its name on the command line, if it has one.
    #[must_use]
    pub fn name(self) -> Option<&'static str> {
        NAMED.iter().find(|(_, wish)| *wish == self).map(|(name, _)| *name)
    }

    /// The number of spare replicas that it needs.
    #[must_use]
    pub fn spares(self) -> usize {
        match self {
            Self::ObserveTwice => 2,
            Self::Add | Self::Observe | Self::Replace(_) | Self::Abuse(Abuse::Concentration) => 1,
            _ => 0,
        }
    }
}

/// The replica that a wish is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whom {
    /// Any voter, learner or observer.
    Anybody,
    /// The primary or leader.
    Leader,
    /// A voter that lies, or else anybody.
    Liar,
    /// This replica.
    Replica(u16),
}

/// A change that breaks a rule of governance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abuse {
    /// A join file is altered after it was signed.
    AlteredJoin,
    /// An observer is admitted and removed, and then its id or its key is offered again.
    Return,
    /// A second replica of one organization joins, and the proposal does not say that this may be more than f.
    Concentration,
    /// The timeout falls to less than half.
    ShortTimeout,
    /// A replica gets two new keys on one day.
    TwoRotations,
    /// An owner anchors forged headers, and then the true ones.
    InventedPast,
    /// The thief of an owner's key registers its successor as a client, before and during the vote.
    Veto,
    /// Every other owner tries what only the owner of one replica may do.
    Trespass,
}

impl Abuse {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::AlteredJoin,
        Self::Return,
        Self::Concentration,
        Self::ShortTimeout,
        Self::TwoRotations,
        Self::InventedPast,
        Self::Veto,
        Self::Trespass,
    ];
}
