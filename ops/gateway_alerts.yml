# Alerts for Prometheus about `conclave gateway`.
# Checked by `promtool test rules ops/gateway_alerts_test.yml`.
groups:
  - name: conclave-gateway
    rules:
      - alert: ConclaveGatewayDown
        expr: up{job="conclave-gateway"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The gateway {{ $labels.instance }} does not respond"
          runbook: docs/use/gateway.md#as-a-service
          action: >-
            If the process has ended, `journalctl -u conclave-gateway` says why. If it runs, check that Prometheus can reach the
            address of `--listen-metrics`.

      - alert: ConclaveGatewayMissing
        # Its Pods get new names, so the chart's PodMonitor names their release.
        expr: >-
          group by (namespace, app_kubernetes_io_instance) (last_over_time(up{job="conclave-gateway", app_kubernetes_io_instance!=""}[1d]))
          unless on (namespace, app_kubernetes_io_instance) up{job="conclave-gateway"}
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus no longer finds a gateway of {{ $labels.app_kubernetes_io_instance }}"
          runbook: docs/operate/containers.md#kubernetes
          action: "`kubectl describe pod` says why it does not run. If you have removed the gateway, silence this for a day."

      - alert: ConclaveGatewayNotReady
        expr: conclave_gateway_ready == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The gateway {{ $labels.instance }} cannot serve its clients"
          runbook: docs/operate/incidents.md#when-something-breaks
          action: Its `/readyz` gives the reason. `conclave doctor` with the gateway's home names the replicas that it cannot reach.

      - alert: ConclaveGatewayCertificateExpires
        expr: conclave_gateway_certificate_expiry_seconds - time() < 7 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of the gateway {{ $labels.instance }} expires within a week"
          runbook: docs/use/gateway.md#whom-you-trust
          action: Put a new certificate into its file. The gateway reads it by itself.
