# Mounts directories with options that were copied from fstab.
incus create base web -q
incus config device add web uploads disk source="$PWD" path=/uploads raw.mount.options=noexec,nosuid
incus config device add web share disk source="$PWD" path=/share raw.mount.options=rw,user_xattr,uid=1000 || echo "share: $?"
incus profile device add default logs disk source="$PWD" path=/logs raw.mount.options=sync || echo "logs: $?"
incus start web
incus config device get web uploads raw.mount.options
