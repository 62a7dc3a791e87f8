import type { Plan } from '../plan.js';

const booted = (name: string): string => `eventually 'incus exec ${name} -- true'`;
const LAUNCH_V1 = `incus launch images:debian/12 v1 --vm -d root,size=200MiB; ${booted('v1')}`;
const WITH_V1 = `minimal_server; allow_vms; ${LAUNCH_V1}`;
const INSTALL_VIEWER = `printf '#!/bin/sh\\nsocat -u /dev/null "unix:\${1#spice+unix://}"' >$LAB/bin/remote-viewer; chmod +x $LAB/bin/remote-viewer`;
const WITH_EMPTY_VM = 'minimal_server; allow_vms; incus create web --empty --vm -d root,size=16MiB';
const NBD_LISTENS = "eventually 'test -S v1.sock'";

export const VM_PLANS: Readonly<Record<string, Plan>> = {
  'docs/instances/virtual-machines.md': {
    setup: `minimal_server; allow_vms; form_cluster two; incus cluster set two scheduler.instance=manual
      incus network create other; mkdir /srv/source; genisoimage -quiet -o debian.iso /srv/source
      machine other; on other 'minimal_server; allow_vms'; incus remote add other $(on other 'serve_client one')`,
    steps: [
      {
        at: 'incus exec web -- bash',
        before: `incus delete --force db; ${booted('web')}; incus exec web -- sh -c 'printf "#!/bin/sh\\nexec sh" >/bin/bash; chmod +x /bin/bash'`,
      },
      { at: 'incus create web --empty', before: 'incus stop --force web; incus rename web debian' },
      { at: 'incus console web --type=vga', before: INSTALL_VIEWER },
      {
        at: 'incus config set web limits.cpu',
        before: `incus delete --force web; incus rename debian web; incus start web; ${booted('web')}`,
      },
      {
        at: 'incus config set web migration.stateful',
        before: `incus delete --force web; incus launch images:debian/12 web --vm -d root,size=200MiB; ${booted('web')}`,
      },
    ],
  },
  'docs/instances/windows.md': {
    setup: 'minimal_server; allow_vms; mkdir empty; for iso in Win11 virtio-win; do genisoimage -quiet -o $iso.iso empty; done',
    steps: [{ at: 'incus console', before: INSTALL_VIEWER }],
  },
  'docs/instances/qemu-options.md': { setup: WITH_EMPTY_VM },
  'docs/instances/vm-hardware.md': { setup: WITH_EMPTY_VM },
  'docs/instances/live-migration.md': {
    setup: `minimal_server; allow_vms; form_cluster two; incus cluster set two scheduler.instance=manual
      machine other; on other 'minimal_server; allow_vms'; incus remote add other $(on other 'serve_client one')
      incus launch images:debian/12 web --vm -d root,size=200MiB; ${booted('web')}`,
    steps: [
      { at: 'incus move web --target two', after: `incus list web -f csv -c sL | has RUNNING,two; ${booted('web')}` },
      { at: 'incus move web other:', after: `incus list other:web -f csv -c s | has RUNNING; ${booted('other:web')}` },
    ],
  },
  'docs/instances/container-memory.md': {
    setup: 'minimal_server; form_cluster two; incus launch debian web --target one',
    steps: [
      { at: 'incus stop web', before: "incus exec web -- sh -c 'echo kept >/dev/mark'" },
      { at: 'incus move web', after: 'incus list web -f csv -c sL | has RUNNING,two; incus exec web -- cat /dev/mark | has kept' },
    ],
  },
  'docs/instances/vm-cpus.md': {
    setup: 'minimal_server; allow_vms; form_cluster two; incus create web --empty --vm -d root,size=16MiB',
    steps: [{ at: 'incus cluster group get', after: 'has sse2 <$OUTPUT' }],
  },
  'docs/instances/import-vms.md': {
    // The test disk boots by UEFI, but has no partition table that would tell so.
    setup: `minimal_server; allow_vms; incus profile set default security.csm=false
      mkdir exported; incus image export images:debian/12 exported --vm
      mv $(grep -l ^QFI exported/*) debian-13-genericcloud-amd64.qcow2
      qemu-img create -q -f vmdk data.vmdk 8M; mkdir -p ~/.ssh; echo ssh-ed25519 AAAA >~/.ssh/id_ed25519.pub`,
    steps: [{ at: 'incus stop web', before: booted('web') }],
  },
  'docs/protection/backups.md': {
    setup: 'minimal_server; incus launch debian web; incus storage volume create default data',
    steps: [
      { at: 'incus backup verify', after: 'has "restore default/web" <"$OUTPUT"' },
      { at: 'incus backup restore offsite web', after: 'incus start web-again' },
      { at: 'incus backup file pull', after: 'has root <passwd' },
    ],
  },
  'docs/protection/nbd.md': {
    setup: WITH_V1,
    steps: [
      { at: 'incus storage volume nbd', background: 'ends', after: NBD_LISTENS },
      { at: 'incus storage volume nbd', background: 'ends', after: NBD_LISTENS },
      { at: 'qemu-img convert -n', after: `eventually 'incus start v1'; ${booted('v1')}` },
    ],
  },
  'docs/instances/uefi-variables.md': {
    setup: `${WITH_V1}; incus stop v1`,
    steps: [
      { at: 'incus low-level nvram edit', input: 'incus low-level nvram get v1 Boot0001 --format=yaml' },
      { at: 'incus profile set signed', before: 'incus profile create signed; certificate our-db; mv our-db.crt our-db.pem' },
      { at: 'incus low-level nvram set v1 Boot0010', after: 'incus low-level nvram get v1 Boot0010 | has Debian' },
    ],
  },
};
