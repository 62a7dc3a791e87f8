import type { Plan } from '../plan.js';

const WITH_WEB = 'minimal_server; incus launch debian web';
const COMMAND_ID = { ID: 'incus command list web -f csv | cut -d, -f1' };

/** Pages about containers on one server. */
export const SERVER_PLANS: Readonly<Record<string, Plan>> = {
  'docs/start/first-server.md': {
    setup: 'systemctl start incusd; machine two',
    steps: [
      { at: 'incus admin init --preseed', on: ['two'], before: 'disk sdb; systemctl start incusd' },
      { at: 'incus exec web', after: 'has ^web$ <$OUTPUT; incus storage show default | has "driver: btrfs"' },
    ],
  },
  'docs/instances/apply.md': {
    setup: 'minimal_server',
    steps: [
      { at: 'incus apply -f shop.yaml', after: 'incus list shop -f csv -c s | has RUNNING' },
      { at: 'incus apply -f shop.yaml --prune', after: 'has "Deleted instance shop" <$OUTPUT' },
    ],
  },
  'docs/instances/instance-settings.md': {
    setup: 'minimal_server; echo secret >password.txt; head -c 32 /dev/urandom >key.der',
    steps: [{ at: 'incus launch', after: 'incus config get c1 limits.memory | has 4096MiB' }],
  },
  'docs/instances/cloud-init.md': {
    setup: 'minimal_server',
    steps: [{ at: 'incus launch', after: 'incus config get web cloud-init.user-data | has nginx' }],
  },
  'docs/instances/docker-in-containers.md': { setup: 'minimal_server' },
  'docs/reference/guest-api.md': {
    setup: 'minimal_server',
    steps: [
      { at: 'incus exec', after: 'has frontend <$OUTPUT' },
      { at: 'incus list', after: 'has web,READY <$OUTPUT' },
    ],
  },
  'docs/instances/images-and-remotes.md': {
    setup: `systemctl start incusd; incus admin init --minimal; machine laptop
      cp $IMAGES/{image.tar.xz,rootfs.squashfs} .; tar -C $IMAGES/tree -cJf metadata.tar.xz templates metadata.yaml`,
    steps: [
      { at: 'incus publish web/before', before: 'incus snapshot create web before; incus exec web -- touch /root/changed' },
      { at: 'incus remote add office', on: ['laptop'], words: { 'eyJjbGllbnRfbmFtZSI6ImxhcHRvcCIsImZpbmdl…': 'tail -n 1 $OUTPUT' } },
      { at: 'incus exec office:web', after: 'has ^web$ <$OUTPUT' },
    ],
  },
  'docs/instances/projects-and-profiles.md': { setup: 'minimal_server' },
  'docs/storage/storage.md': {
    setup: 'minimal_server; disk sdb; echo hello >notes.txt',
    steps: [
      { at: 'incus storage volume file push', after: 'incus exec web -- cat /srv/data/notes.txt | has hello' },
      { at: 'incus config device add db', before: 'incus launch debian db' },
    ],
  },
  'docs/storage/buckets.md': {
    setup: 'minimal_server',
    steps: [{ at: 'incus storage bucket import', after: 'incus storage bucket key list default photos-again | has gallery' }],
  },
  'docs/clusters/health.md': { setup: 'minimal_server' },
  'docs/clusters/helper-processes.md': { setup: 'minimal_server' },
  'docs/clusters/doctor.md': { setup: 'minimal_server' },
  'docs/clusters/support-bundle.md': { setup: 'minimal_server' },
  'docs/instances/lifetime.md': { setup: 'minimal_server' },
  'docs/instances/run.md': { setup: 'minimal_server' },
  'docs/instances/ci-jobs.md': { setup: 'minimal_server' },
  'docs/instances/health-checks.md': { setup: 'minimal_server' },
  'docs/storage/slow-disks.md': { setup: 'minimal_server' },
  'docs/protection/outages.md': { setup: 'minimal_server' },
  'docs/instances/changes.md': { setup: WITH_WEB },
  'docs/instances/forks.md': {
    setup: WITH_WEB,
    steps: [{ at: 'incus fork web trial', after: 'incus exec trial -- hostname | has ^trial$' }],
  },
  'docs/instances/detached-commands.md': {
    setup: WITH_WEB,
    steps: [
      { at: 'incus command attach', words: COMMAND_ID, after: 'has ^built$ <$OUTPUT' },
      { at: 'incus command delete', words: COMMAND_ID },
    ],
  },
  'docs/storage/container-disks.md': { setup: `${WITH_WEB}; mkdir /srv/uploads` },
  'docs/protection/status.md': { setup: WITH_WEB },
  'docs/instances/updates.md': { setup: 'minimal_server; incus launch images:debian/12 web' },
  'docs/clusters/stalled-members.md': { setup: 'minimal_server; form_cluster two three' },
  'docs/protection/replication.md': { setup: 'minimal_server; form_cluster two three; incus launch debian web' },
  'docs/protection/snapshots.md': { setup: `${WITH_WEB}; incus storage volume create default data` },
  'docs/protection/exports.md': { setup: `${WITH_WEB}; incus storage volume create default data` },
  'docs/clusters/notifications.md': { setup: 'minimal_server; echo secret >password.txt; echo tk_secret >token.txt' },
  'docs/clusters/time.md': { setup: 'minimal_server' },
  'docs/start/troubleshooting.md': {
    setup: WITH_WEB,
    steps: [
      {
        at: 'incus warning show',
        before:
          'ip link set eth1 down; incus network create office --type=physical parent=eth1; eventually "incus warning list -f csv | has ."',
        words: { UUID: 'incus warning list -f csv -c u | tail -n 1' },
      },
      { at: 'incus monitor', background: 'endless' },
    ],
  },
  'docs/reference/client-library.md': {
    setup: `${WITH_WEB}; incus image import $IMAGES/image.tar.xz --alias tiny; incus config set core.https_address=10.0.0.1:8443
      mkdir /srv/docs; echo '{"scripts": {"package": "node $REPOSITORY/tools/package/main.mjs"}}' >package.json
      awk '/^\`\`\`$/ { file = "" } file { print >file } /^\`\`\`js$/ { file = ++n == 1 ? "trust.mjs" : "list.mjs" }' $REPOSITORY/docs/reference/client-library.md`,
    steps: [{ at: 'node list.mjs', after: 'has "^0 Linux" <$OUTPUT' }],
  },
};
