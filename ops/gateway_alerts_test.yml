# `promtool test rules ops/gateway_alerts_test.yml`: each alert fires for its cause, and none for a short outage or a replica.
rule_files: [gateway_alerts.yml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - { series: 'up{job="conclave-gateway", instance="down"}', values: '1 0x5' }
      - { series: 'up{job="conclave-gateway", instance="restarting"}', values: '1x4 0 0' }
      - { series: 'up{job="conclave-gateway", instance="healthy"}', values: '1x6' }
      - { series: 'up{job="conclave", instance="replica"}', values: '0x6' }
      - { series: 'conclave_gateway_ready{instance="cut-off"}', values: '1 0x5' }
      - { series: 'conclave_gateway_ready{instance="view-change"}', values: '1x4 0 0' }
      - { series: 'conclave_gateway_ready{instance="healthy"}', values: '1x6' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 90s
        exp_samples:
          - { labels: '{alertname="ConclaveGatewayDown", instance="down"}', value: 1 }
          - { labels: '{alertname="ConclaveGatewayNotReady", instance="cut-off"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'conclave_gateway_certificate_expiry_seconds{instance="a"}', values: '500000x2' }
      - { series: 'conclave_gateway_certificate_expiry_seconds{instance="b"}', values: '700000x2' }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - { labels: 'ALERTS{alertname="ConclaveGatewayCertificateExpires", alertstate="firing", instance="a", severity="warning"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'up{job="conclave-gateway", pod="a", app_kubernetes_io_instance="gone"}', values: '1 1 stale' }
      - { series: 'up{job="conclave-gateway", pod="of-an-earlier-chart"}', values: '1 1 stale' }
      - { series: 'up{job="conclave-gateway", pod="b", app_kubernetes_io_instance="rolled"}', values: '1 1 stale' }
      - { series: 'up{job="conclave-gateway", pod="c", app_kubernetes_io_instance="rolled"}', values: '_ 1x10' }
    promql_expr_test:
      - expr: count by (alertname, app_kubernetes_io_instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{alertname="ConclaveGatewayMissing", app_kubernetes_io_instance="gone"}', value: 1 }]
