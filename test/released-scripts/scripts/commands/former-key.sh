# Asks for a default of an older release, and takes that back.
status=0
incus config set health.basic_status=true || status=$?
echo "set: $status"
[ $status != 0 ] || incus config unset health.basic_status
