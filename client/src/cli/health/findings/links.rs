//! Findings about links that are too slow for the values that cross them.

use conclave_client_lib::client::DetailedStatus;

use super::{Cluster, Finding, Severity, name, names};

/// Reports each replica that has lately needed longer than the view-change timeout to send something to its peers.
pub(super) fn slow(cluster: &Cluster<'_>) -> Vec<Finding> {
    let finding = |row: &DetailedStatus| {
        let transfers = row.details.as_ref()?.slow_transfers.iter();
        let slow: Vec<_> = transfers.filter_map(|(id, it)| Some((cluster.row(*id)?, it))).collect();
        let (_, slowest) = slow.iter().max_by_key(|(_, transfer)| transfer.took_ms)?;
        Some(Finding {
            severity: Severity::Notice,
            condition: "slow-link",
            problem: format!(
                "The link from {} to {} is too slow for the view-change timeout: {} KiB took {:.1} s.",
                name(row),
                names(slow.iter().map(|(peer, _)| *peer)),
                slowest.bytes >> 10,
                slowest.took_ms as f64 / 1e3
            ),
            advice: "Add bandwidth, write smaller values, or raise the timeout with `conclave propose limit \
                     view_change_timeout_ms=...`."
                .into(),
        })
    };
    cluster.rows.iter().filter_map(finding).collect()
}

/// Reports that f+1 replicas have learned a longer timeout than the cluster's.
pub(super) fn learned_timeout(cluster: &Cluster<'_>) -> Option<Finding> {
    let learned = cluster.rows.iter().filter_map(|row| row.details.as_ref()?.learned_timeout_ms);
    let mut learned = Vec::from_iter(learned);
    learned.sort_unstable();
    let learned_ms = learned.iter().nth_back(cluster.sizes.f_plus_one() - 1)?;
    Some(Finding {
        severity: Severity::Notice,
        condition: "timeout-grown",
        problem: format!(
            "Correct leaders have missed the view-change timeout, so the replicas now wait for {learned_ms} ms."
        ),
        advice: "That falls again by itself. If it keeps growing back, raise the timeout towards that value with `conclave propose \
                 limit view_change_timeout_ms=...`."
            .into(),
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{details, found, healthy};

    #[test]
    fn a_slow_link_is_named_with_both_its_ends() {
        let mut rows = healthy(1000);
        let slow = r#"{"1":{"bytes":65536,"took_ms":1500},"3":{"bytes":1048576,"took_ms":12600}}"#;
        rows[0].details = details(&format!(r#"{{"slow_transfers":{slow}}}"#));
        let (conditions, text) = found(&rows);
        assert_eq!(conditions, ["slow-link"]);
        assert!(text.starts_with("The link from acme (0) to acme (1), acme (3)"), "{text}");
        assert!(text.contains("1024 KiB took 12.6 s"), "{text}");
    }

    #[test]
    fn a_grown_timeout_and_a_stall_need_the_word_of_f_plus_one_replicas() {
        let mut rows = healthy(1000);
        rows[0].details = details(r#"{"learned_timeout_ms":999000,"stalled_ms":999000}"#);
        assert_eq!(found(&rows).0, Vec::<&str>::new());
        rows[1].details = details(r#"{"learned_timeout_ms":4000,"stalled_ms":12000}"#);
        let (conditions, text) = found(&rows);
        assert_eq!(conditions, ["stalled", "timeout-grown"]);
        assert!(text.contains("for 12 s") && text.contains("wait for 4000 ms"), "{text}");
    }
}
