import type { Plan } from '../plan.js';

const NAME_THE_SERVER = 'echo "$(address) status.example.com" >>/etc/hosts';
const IMPORT_APP = 'incus image import $IMAGES/app.tar';
/** The stand-in for the image server has port 443 of a loopback address. */
const OWN_ADDRESS = { '0.0.0.0': 'address' };
/** The cluster's own CA stands in for Let's Encrypt. */
const APP_ANSWERS = `incus route ca >ca.crt; echo "cacert $PWD/ca.crt" >~/.curlrc
  eventually 'curl -sm 2 -u "admin:$(cut -d= -f2 .env)" https://status.example.com | has Kuma'
  curl -sm 2 https://status.example.com | has 'needs a password'`;

/** A router with DHCP on the switch of `eth1`, and on that of `eth2`, which is the port of the server's bridge. */
const TWO_LANS = `machine router
  for n in 1 2; do
    on router "ip address add 192.168.$n.1/24 dev eth$n
      in_background dnsmasq --no-daemon --conf-file= --port=0 --no-ping --leasefile-ro --bind-interfaces --interface=eth$n --dhcp-range=192.168.$n.50,192.168.$n.99"
  done
  ip link add name br0 up type bridge; ip link set eth2 master br0; ip address add 192.168.2.2/24 dev br0`;
const reaches = (machine: string, instance: string): string =>
  `eventually 'ip=$(incus list ${instance} -f csv -c 4 | grep -o "^192.168.[0-9.]*") && on ${machine} "ping -c1 -W1 $ip"'`;

/** It needs 40 MiB for a moment. */
const GREEDY = "sh -c 'dd if=/dev/zero of=/dev/zero bs=40M count=1 || exit; echo loaded; exec sleep 600'";

/** The README and the pages of `docs/tasks`. */
export const TASK_PLANS: Readonly<Record<string, Plan>> = {
  'README.md': {
    setup: `systemctl start incusd; ${NAME_THE_SERVER}`,
    steps: [
      { at: 'sudo incus config set ingress.address', words: OWN_ADDRESS },
      { at: 'sudo incus stack up', before: IMPORT_APP, after: APP_ANSWERS },
      { at: 'sudo incus protection enable', after: 'incus stack get status backups.schedule | has @daily' },
      { at: 'sudo incus launch images:debian/12 desktop', after: 'incus list desktop -f csv -c st | has RUNNING,VIRTUAL-MACHINE' },
    ],
  },
  'docs/tasks/requirements.md': { setup: 'systemctl start incusd' },
  'docs/tasks/app-online.md': {
    setup: `minimal_server; ${NAME_THE_SERVER}; ${IMPORT_APP}`,
    steps: [
      { at: 'incus config set ingress.address', words: OWN_ADDRESS },
      { at: 'incus stack up', after: APP_ANSWERS },
      { at: 'curl', after: 'has Kuma <$OUTPUT' },
      { at: 'incus protection enable', after: 'incus stack get status backups.schedule | has @daily' },
      { at: 'incus backup drill', after: `incus backup restore disk --stack status --in-place --restart; ${APP_ANSWERS}` },
    ],
  },
  'docs/tasks/lan-address.md': {
    setup: `minimal_server; incus launch debian db; ${TWO_LANS}`,
    steps: [
      { at: 'incus list web', after: `has 192.168.1. <$OUTPUT; ${reaches('router', 'web')}` },
      { at: 'incus restart db', after: reaches('router', 'db') },
      { at: 'incus config get', after: 'incus exec web -- ip link show eth0 | has $(<$OUTPUT)' },
      { at: 'incus launch images:debian/12 files', after: reaches('one', 'files') },
    ],
  },
  'docs/tasks/why-is-it-down.md': {
    setup: `minimal_server; ${IMPORT_APP} --alias app; incus launch debian old; incus delete --force old
      incus launch app web -c limits.memory=32MiB -c limits.memory.swap=false -c oci.entrypoint="${GREEDY}"
      eventually 'incus list web -f csv -c s | has STOPPED'`,
    steps: [
      { at: 'incus list', after: 'has "Out of memory" <$OUTPUT' },
      { at: 'incus info web', after: 'has "limits.memory=64MiB" <$OUTPUT' },
      { at: 'incus start', after: "eventually 'incus logs web | has loaded'" },
      { at: 'incus info old', after: 'has "Deleted by unix/" <$OUTPUT' },
    ],
  },
  'docs/tasks/share-a-project.md': {
    setup: 'minimal_server --minimal; incus config set core.https_address=$(address):8443',
    steps: [
      { at: 'incus project share', after: 'test "$(incus project list -f csv | wc -l)" = 1' },
      {
        at: 'incus project share',
        after: `(export INCUS_CONF=$PWD/ann; eval "$(grep 'remote add' $OUTPUT)"; incus launch images:debian/12 web)
          incus list --project team -f csv -c ns | has web,RUNNING`,
      },
      { at: 'incus project share', after: 'incus project get team limits.instances | has 12' },
      { at: 'incus project unshare', after: 'test -z "$(incus config trust list -f csv)"' },
    ],
  },
  'docs/tasks/new-disk.md': {
    setup: 'minimal_server; disk sdb; incus launch debian web; incus exec web -- touch /kept',
    steps: [{ at: 'incus storage delete', after: 'incus list web -f csv -c sb | has RUNNING,fast; incus exec web -- ls /kept' }],
  },
  'docs/tasks/retire-a-server.md': {
    setup: 'minimal_server; form_cluster two; add_members three; add_members four; incus launch debian web --target one',
    steps: [
      {
        at: 'incus cluster retire one --dry-run',
        on: ['two'],
        before: `on one 'echo secret >password; incus backup repository create disk /srv/backups --password-file password'
          (incus cluster retire one --yes 2>&1 || true) | has 'Only this server has backup repository'
          incus backup repository delete disk`,
      },
      { at: 'incus cluster retire one --yes', after: 'incus list web -f csv -c sL | has "RUNNING,(two|three|four)"' },
    ],
  },
  'docs/tasks/nas-share.md': {
    setup: 'minimal_server; incus launch debian web',
    steps: [
      // Like NFS and SMB, ramfs has no idmapped mounts.
      { at: 'mkdir', after: 'mount -t ramfs ramfs /mnt/nas; mkdir -m 755 /mnt/nas/photos; touch /mnt/nas/photos/cat.jpg' },
      { at: 'incus exec web -- ls', after: 'has "(nobody|65534).*cat.jpg" <$OUTPUT' },
      {
        at: 'incus config get',
        after: `if incus exec web -- touch /photos/test; then exit 1; fi
          chown $(grep -oP '"Hostid":\\K\\d+' $OUTPUT | head -n 1) /mnt/nas/photos`,
      },
      {
        at: 'incus backup create',
        after: 'incus stop --force web; umount --lazy /mnt/nas; (incus start web 2>&1 || true) | has /mnt/nas/photos',
      },
    ],
  },
};
