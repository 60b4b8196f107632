# Fetches the metrics and manifests of the Deployment "web", then runs the failure tests.
# Edit the queries if your metrics have other names or labels. Then run:
#   sed 's/web/NAME/g; s/localhost:9090/PROMETHEUS/' THIS_FILE | sh
# If other namespaces have a Deployment of the same name, add a namespace label to each query.
# Keep the labels `lbsim` and `lbsim_fleet`. They tell lbsim what each result is.
ask() { curl -sG http://localhost:9090/api/v1/query --data-urlencode "query=$1"; }

# The mean request rate of the last hour, and the peak rate of the last day.
ask 'label_replace(label_replace(avg_over_time(sum(rate(RATE{LABELS}[5m]))[1h:5m]), "lbsim", "rate", "", "") or label_replace(max_over_time(sum(rate(RATE{LABELS}[5m]))[1d:5m]), "lbsim", "peak", "", ""), "lbsim_fleet", "web", "", "")' > rate.json

# The histogram and the mean of the response times of the last hour.
ask 'label_replace(sum by (le) (rate(TIMES_bucket{LABELS}[1h])), "lbsim", "UNIT", "", "") or label_replace(sum(rate(TIMES_sum{LABELS}[1h])) / sum(rate(TIMES_count{LABELS}[1h])) or avg(TIMES{LABELS}), "lbsim", "UNIT_mean", "", "")' > times.json

# The CPU usage of the last hour as a fraction of the CPU limit, without sidecar proxies.
# The pod pattern relies on generated suffixes having no vowels, so it does not match web-worker-*.
ask 'label_replace(sum(rate(container_cpu_usage_seconds_total{pod=~"web-[^-aeiou]{5,10}-[^-aeiou]{5}",container!~"|istio-proxy|linkerd-proxy"}[1h])) / sum(kube_pod_container_resource_limits{pod=~"web-[^-aeiou]{5,10}-[^-aeiou]{5}",resource="cpu",container!~"istio-proxy|linkerd-proxy"}), "lbsim", "busy", "", "")' > busy.json

# The objects in the namespace of kubectl's current context.
kubectl get deployments,services,ingresses,hpa,pdb,endpointslices -o yaml > fleet.yaml
# A cluster may not define the following resource types, or you may not be allowed to list them.
{ echo ---; kubectl get destinationrules,virtualservices -o yaml; } >> fleet.yaml 2> /dev/null
{ echo ---; kubectl get httproutes,gateways.gateway.networking.k8s.io -o yaml; } >> fleet.yaml 2> /dev/null
{ echo ---; kubectl get grpcroutes -o yaml; } >> fleet.yaml 2> /dev/null
{ echo ---; kubectl get backendtrafficpolicies.gateway.envoyproxy.io -o yaml; } >> fleet.yaml 2> /dev/null
{ echo ---; kubectl get namespaces,ingressclasses -o yaml; } >> fleet.yaml 2> /dev/null
{ echo ---; kubectl get gatewayclasses -o yaml; } >> fleet.yaml 2> /dev/null

lbsim-drill fleet.yaml rate.json times.json busy.json
