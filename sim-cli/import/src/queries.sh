# `lbsim drill --cluster NAME --prometheus URL` does all this. If your metrics have other names or labels, change them, and then:
# sed 's/web/NAME/g; s/localhost:9090/PROMETHEUS/' THIS_FILE | sh
# `busy` is of the pods of the Deployment alone: what follows its name has no vowels, unlike web-worker-...
# If other namespaces have one of this name, add yours to the labels.
ask() { curl -sG http://localhost:9090/api/v1/query --data-urlencode "query=$1"; }
ask 'label_replace(label_replace(avg_over_time(sum(rate(RATE{LABELS}[5m]))[1h:5m]), "lbsim", "rate", "", "") or label_replace(max_over_time(sum(rate(RATE{LABELS}[5m]))[1d:5m]), "lbsim", "peak", "", ""), "lbsim_fleet", "web", "", "")' > rate.json
ask 'label_replace(sum by (le) (rate(TIMES_bucket{LABELS}[1h])), "lbsim", "UNIT", "", "") or label_replace(sum(rate(TIMES_sum{LABELS}[1h])) / sum(rate(TIMES_count{LABELS}[1h])) or avg(TIMES{LABELS}), "lbsim", "UNIT_mean", "", "")' > times.json
ask 'label_replace(sum(rate(container_cpu_usage_seconds_total{PODS,container!~"|istio-proxy|linkerd-proxy"}[1h])) / sum(kube_pod_container_resource_limits{PODS,resource="cpu",container!~"istio-proxy|linkerd-proxy"}), "lbsim", "busy", "", "")' > busy.json
kubectl get deployments,services,ingresses,hpa,pdb,endpointslices -o yaml > fleet.yaml
{ echo ---; kubectl get destinationrules,virtualservices -o yaml; } >> fleet.yaml 2> /dev/null
{ echo ---; kubectl get httproutes -o yaml; } >> fleet.yaml 2> /dev/null
lbsim drill fleet.yaml rate.json times.json busy.json
