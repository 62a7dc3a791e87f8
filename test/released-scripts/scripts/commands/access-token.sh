# Gives a pipeline a token for one project.
incus auth group create deployers
incus auth role add deployers user "project/$INCUS_PROJECT"
incus auth token create pipeline --groups deployers --expiry 30d -q | wc -l
incus auth token list -f csv -c ng
incus auth group show deployers
incus auth token delete pipeline
incus auth role add deployers operator "project/$INCUS_PROJECT" -q && echo "operator: 0" || echo "operator: $?"
