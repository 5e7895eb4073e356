//! Finds the observer that `--observer` names.

use conclave_client_lib::Client;
use conclave_client_lib::internal::StoredMembers;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::Seating;
use conclave_protocol::roster::{Learner, LearnerStage};
use conclave_protocol::types::ReplicaId;

use super::{Common, closing};
use crate::cli::output::Failure;

/// Connects to an observer. Its key and address come from the home's members file. If that lacks them, the voters are
/// asked and the file is updated, so that later reads need no voter.
pub(crate) async fn connect_to_observer(common: &Common, id: ReplicaId) -> Result<Client, Failure> {
    let home = common.home()?;
    let mut stored = StoredMembers::load(&home.config, &home.genesis)?;
    let find = |stored: &StoredMembers| {
        let mut learners = stored.learners().iter();
        learners.find(|it| it.member.id == id && it.stage == LearnerStage::Observing).cloned()
    };
    if find(&stored).is_none() {
        let client = common.connect()?.with_consistency(Consistency::Stale);
        let admitted = closing(&client, client.overview()).await?.governance.learners.into_values();
        let observers = admitted.filter(|it| it.seating == Seating::Observer);
        let observers =
            observers.map(|it| Learner { member: it.member, stage: LearnerStage::Observing });
        stored.set_observers(observers);
        stored.store(&client.epochs());
    }
    let observer = find(&stored).ok_or_else(|| {
        Failure::invalid(format!(
            "replica {id} is not an observer; `conclave status` lists the observers"
        ))
    })?;
    Ok(common.patient(Client::connect_to_observer(home, observer.member)?))
}

/// Connects to this observer, or else to the voters.
pub(crate) async fn connect_or_observe(
    common: &Common,
    observer: Option<u16>,
) -> Result<Client, Failure> {
    let Some(id) = observer else { return common.connect() };
    Ok(connect_to_observer(common, ReplicaId(id)).await?.with_consistency(Consistency::Stale))
}
