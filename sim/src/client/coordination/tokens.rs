//! Presents the receipts of a claim to a fence, as their client does and as a bystander would.

use crate::adversary::splicer::Splices;
use crate::check::store::{Broken, TOKENS};
use crate::fabric::Fabric;
use crate::fabric::claim_call::ClaimCall;
use crate::keys;
use conclave_protocol::kv::call::{Call, Op, Range, Revision, Txn};
use conclave_protocol::lock::{Fence, TokenFile};
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::Receipt;

/// The name of the lock, and the prefix of its keys.
pub(super) const LOCK: (&[u8], &[u8]) = (b"k/lock", b"k/lock/");

/// The spliced calls that follow each claim.
const FALSE_CLAIMS: usize = 2;

/// The first call of the lock's present holder.
pub(super) fn holder(fabric: &Fabric) -> Option<Box<ClaimCall>> {
    let reference = fabric.reference.as_ref()?;
    let now = reference.decided().revision;
    let holds =
        |it: &&ClaimCall| reference.token_of((LOCK.1, it.claim.key()), now) == Some(it.revision);
    fabric.claims.iter().map(|(created, _)| created).find(holds).cloned().map(Box::new)
}

/// Presents each token so far to a new fence that has pinned this receipt. Voters that have been replaced may not raise it.
pub(super) fn present_after(pin: &Receipt, fabric: &Fabric) -> Result<(), Broken> {
    let Some(changed) = pin.epochs.last().map(|link| link.header.height) else { return Ok(()) };
    let unpinned = Fence::new(Genesis::clone(&fabric.genesis), LOCK.0, Revision(0));
    let mut pinned = unpinned.clone();
    let refused = |error| (TOKENS, format!("a fence refuses a true pin: {error}"));
    pinned.pin(pin.to_json().as_bytes()).map_err(refused)?;
    for (created, held) in &fabric.claims {
        let (key, height) = (keys::client(created.client), held.header.height);
        let text = TokenFile::try_sign(created.receipt.clone(), held.clone(), &key)
            .expect("the key is not external")
            .to_json();
        let [was_admitted, is_admitted] =
            [&unpinned, &pinned].map(|fence| fence.verify(text.as_bytes()).is_ok());
        if is_admitted != (was_admitted && height > changed) {
            return Err((
                TOKENS,
                format!(
                    "a pin of the change in block {changed} misjudges a token of block {height}"
                ),
            ));
        }
    }
    Ok(())
}

impl ClaimCall {
    /// Some calls that inspect this claim, but with one of their two reads spliced, as a waiter may send them.
    pub(super) fn with_other_reads(&self, splices: &mut Splices) -> Vec<Call> {
        let Call::Op(Op::Txn(txn)) = self.claim.inspect(self.revision) else { return Vec::new() };
        let [first @ .., Op::Range(oldest), Op::Range(own)] = &txn.then[..] else {
            return Vec::new();
        };
        let call = |(oldest, own): (Range, Range)| {
            Txn { then: [first, &[oldest.into(), own.into()]].concat(), ..Txn::default() }.into()
        };
        let lies = splices.lies(None, &(oldest.clone(), own.clone()));
        lies.into_iter().take(FALSE_CLAIMS).map(call).collect()
    }

    /// Presents one of those calls, or a bystander's. It proves nothing even if its key is the oldest.
    pub(super) fn present_false(
        &self,
        created: &Self,
        client: u16,
        fabric: &Fabric,
    ) -> Result<(), Broken> {
        let fence = Fence::new(Genesis::clone(&fabric.genesis), LOCK.0, Revision(0));
        let file = TokenFile::try_sign(
            created.receipt.clone(),
            self.receipt.clone(),
            &keys::client(client),
        )
        .expect("the key is not external");
        match fence.verify(file.to_json().as_bytes()) {
            Ok(_) => {
                Err((TOKENS, "a fence admits a bystander, or reads that are no claim's".to_owned()))
            }
            Err(_) => Ok(()),
        }
    }

    /// Presents this call as the one that found the key to be the oldest, and `created` as the key's creation.
    pub(super) fn present(
        &self,
        created: &Self,
        client: u16,
        fabric: &Fabric,
    ) -> Result<(), Broken> {
        let Some(reference) = &fabric.reference else { return Ok(()) };
        let fence =
            |name: &[u8], highest| Fence::new(Genesis::clone(&fabric.genesis), name, highest);
        let (claim, height) = ((LOCK.1, self.claim.key()), self.receipt.header.height);
        let is_creation = created.puts
            && reference.token_of(claim, self.revision).is_none_or(|it| it == created.revision);
        let is_before_version_3 = fabric.chronicle.version_3_height.is_none_or(|it| height <= it);
        let signed_by = |client| {
            let (created, held) = (created.receipt.clone(), self.receipt.clone());
            TokenFile::try_sign(created, held, &keys::client(client))
                .expect("the key is not external")
                .to_json()
        };
        for (what, text, may_prove) in [
            (
                "a token without the key's creation",
                signed_by(client),
                is_creation && !is_before_version_3,
            ),
            ("a token that another client has signed", signed_by(client ^ 1), false),
            ("a bare receipt of version 3", self.receipt.to_json(), is_before_version_3),
        ] {
            let admit = |fence: &mut Fence| fence.admit(text.as_bytes()).ok().map(|it| it.revision);
            let mut own = fence(LOCK.0, Revision(0));
            let token = admit(&mut own);
            if let Some(token) = token {
                let others = [(&b"k"[..], token), (b"k/loc", token), (LOCK.0, token.next())];
                if others.into_iter().any(|(name, at)| admit(&mut fence(name, at)).is_some()) {
                    return Err((TOKENS, format!("token {token} passes a later or another fence")));
                }
                if own.highest() != token || admit(&mut own).is_none() {
                    return Err((TOKENS, format!("a fence does not stay at token {token}")));
                }
            }
            if may_prove {
                reference.judge_token(claim, self.revision, token)?;
            } else if token.is_some() {
                return Err((TOKENS, format!("a fence admits {what}, of block {height}")));
            }
        }
        Ok(())
    }
}
