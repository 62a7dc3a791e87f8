# Exports to the same file every night.
incus create base web -c user.night=first -q
incus export web web.tar.gz -q
incus config set web user.night=second
status=0
incus export web web.tar.gz -q || status=$?
echo "second export: $status"
incus import web.tar.gz trial -q
incus config get trial user.night
