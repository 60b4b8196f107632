# `lbsim drill --cluster NAME --prometheus URL` does all this. If your metrics have other names or labels, change them, and then:
# sed 's/web/NAME/g; s/localhost:9090/PROMETHEUS/' THIS_FILE | sh
# `busy` is of the pods of the Deployment alone: what follows its name has no vowels, unlike web-worker-...
# If other namespaces have one of this name, add yours to the labels.
ask() { curl -sG http://localhost:9090/api/v1/query --data-urlencode "query=$1"; }
