import type { Plan } from '../plan.js';

const YES = 'echo yes';
const STOP = 'systemctl stop incusd.socket incusd';
const FILE = { FILE: 'echo $LAB/exported.db' };
const THREE_VOTERS = `eventually 'incus cluster list -f csv | grep -cE "database(-leader)?(.?,|$)" | has 3'`;
const HELLO = 'has hello <$OUTPUT';
const BOTH_PROTECTED = `eventually 'incus replication list | grep CURRENT | grep -c AUTOMATIC | has 2'`;
const SAVED = { 'failover-DATE-TIME': 'cat $LAB/snapshot' };
const ALL_RUN = `eventually 'incus list -f csv -c s | grep -c RUNNING | has 3'`;

export const CLUSTER_PLANS: Readonly<Record<string, Plan>> = {
  'docs/clusters/clusters.md': {
    setup: 'minimal_server; disk sdb; machine two; on two "disk sdc; systemctl start incusd"',
    steps: [
      { at: 'incus admin init --preseed', on: ['two'], words: { TOKEN: 'tail -n 1 $OUTPUT' } },
      { at: 'incus storage create fast', on: ['one'], before: 'add_members three' },
      { at: 'incus move NAME', before: 'incus create debian idle --target one', words: { NAME: 'echo idle' } },
      { at: 'incus move NAME', before: 'incus launch debian web --target one', words: { NAME: 'echo web' } },
      { at: 'incus cluster evacuate', input: YES, after: 'incus list web -f csv -c sL | has "RUNNING,(one|three)"' },
      { at: 'incus cluster restore', input: YES, after: 'incus list web -f csv -c sL | has RUNNING,two' },
    ],
  },
  'docs/clusters/placement.md': {
    setup: 'minimal_server; form_cluster two',
    steps: [{ at: 'incus launch images:debian/12 web2', after: 'incus list web -f csv -c L | sort -u | wc -l | has 2' }],
  },
  'docs/clusters/witness.md': {
    setup: 'minimal_server; form_cluster two; machine three; on three "systemctl start incusd"',
    steps: [
      {
        at: 'incus admin init --preseed',
        on: ['three'],
        words: { TOKEN: 'on one "incus cluster add three -q" | tail -n 1' },
        after: `incus cluster list -f csv | has witness; ${THREE_VOTERS}`,
      },
    ],
  },
  'docs/protection/high-availability.md': {
    setup: 'systemctl start incusd; machine two three client; for name in two three; do on $name "systemctl start incusd"; done',
    steps: [
      { at: 'incus admin init --join', on: ['two'], words: { TOKEN: 'tail -n 1 $OUTPUT' } },
      { at: 'incus admin init --witness', on: ['three'], words: { TOKEN: 'tail -n 1 $OUTPUT' }, after: THREE_VOTERS },
      { at: 'incus launch', on: ['one'] },
      { at: 'incus protection enable', after: 'has interval=3s <$OUTPUT; incus protection list | grep -c AUTOMATIC | has 2' },
      { at: 'curl', on: ['client'], after: HELLO },
      { at: 'curl', on: ['client'], before: 'on one power_off', after: HELLO },
      { at: 'incus list', on: ['two'], after: `eventually 'incus list web -f csv -c sL | has RUNNING,two'` },
      { at: 'incus replication list', after: 'has "from one, lost up to" <$OUTPUT' },
      { at: 'incus cluster restore', on: ['one'], before: 'power_on' },
      { at: 'incus snapshot list', after: 'has failover- <$OUTPUT; incus list web -f csv -c sL | has RUNNING,one' },
      { at: 'incus replication list', after: BOTH_PROTECTED },
      { at: 'curl', on: ['client'], before: 'on two power_off', after: HELLO },
      {
        at: 'incus replication failover',
        on: ['one'],
        before: `on two power_on; ${BOTH_PROTECTED}`,
        after: 'incus list db -f csv -c sL | has RUNNING,two',
      },
    ],
  },
  'docs/protection/shutdowns.md': {
    setup: `minimal_server; form_cluster two three; ${THREE_VOTERS}
      incus network create net0 --type=mesh ipv4.address=10.50.0.1/24; incus profile device set default eth0 network=net0
      incus launch debian web --target one --device eth0,ipv4.address=10.50.0.10
      incus storage volume create default data --target one; incus storage volume attach default data web /srv
      incus config set web replication.members=one,two replication.interval=1h; incus replication sync web`,
    steps: [
      {
        at: 'incus cluster shutdown',
        input: YES,
        after: `grep -c ': stopped$' $OUTPUT | has 3
          for name in one two three; do on $name 'eventually "test ! -e /proc/$(</run/incusd.pid)"'; done
          for name in one two three; do on $name spawn_daemon; done
          eventually 'incus list web -f csv -c sL | has RUNNING,one'
          incus config set cluster.healing_threshold=15 cluster.offline_threshold=15
          eventually 'incus replication sync web && incus protection list | has AUTOMATIC'`,
      },
      {
        at: 'incus protection list',
        on: ['two'],
        before: `echo newest | incus file push - web/srv/orders
          on one power_off; for name in two three; do on $name 'signal_daemon KILL; spawn_daemon'; done
          eventually 'incus protection list -f csv | has "cold start"'`,
      },
      { at: 'incus cluster mark-off', input: YES, after: `eventually 'incus list web -f csv -c sL | has RUNNING,two'` },
      {
        at: 'incus snapshot list',
        before: `on one power_on; eventually 'incus replication list | has CURRENT'; incus snapshot list web -f csv -c n >$LAB/snapshot`,
      },
      { at: 'incus copy', words: SAVED },
      { at: 'incus storage volume copy', words: SAVED },
      { at: 'incus file pull', after: 'has newest <orders' },
      { at: 'incus snapshot delete', words: SAVED },
      { at: 'incus storage volume snapshot delete', words: SAVED },
    ],
  },
  // The disk is not full here: test/system/full-disk-runbook.test.ts fills one.
  'docs/storage/full-disk.md': {
    setup: `minimal_server; form_cluster m3; incus launch debian web --target m3; incus create debian scratch --target m3
      incus snapshot create web monday; echo huge | incus file push --create-dirs - web/var/log/huge.log`,
    steps: [{ at: 'incus cluster evacuate', after: 'incus list -f csv -c nL | has ^web,one$' }],
  },
  'docs/protection/all-servers-lost.md': {
    setup: `minimal_server; form_cluster two three; machine first second laptop; on first 'disk sdb'; disk sdb
      for name in two three; do incus storage create fast btrfs size=1GiB --target $name; done
      incus storage create fast btrfs source=/dev/sdb --target one; incus storage create fast btrfs
      echo secret | tee password.txt >$LAB/first/home/password.txt
      incus backup repository create offsite /mnt/shared/backups --password-file password.txt
      for name in one two three; do incus launch debian on-$name --target $name --storage fast; incus backup create offsite on-$name; done
      on laptop "incus remote add home $(serve_client laptop)"`,
    steps: [
      {
        at: 'incus backup repository create',
        on: ['first'],
        before: `on one 'incus stop on-one on-two on-three --force'; for name in one two three; do on $name 'signal_daemon KILL'; done; systemctl start incusd`,
      },
      { at: 'incus cluster add two', after: 'on second "systemctl start incusd; join_with $(tail -n 1 $OUTPUT)"' },
      {
        at: 'incus list',
        after: `incus list -f csv -c nsL | xargs | has 'on-one,RUNNING,one on-three,RUNNING,one on-two,RUNNING,two'
          incus network show incusbr0 --target two | has 'status: Created'
          on laptop 'incus remote set-url home https://10.0.0.4:8443; incus list home: | has on-one'`,
      },
    ],
  },
  'docs/protection/cluster-recovery.md': {
    setup: `minimal_server; form_cluster two three; ${THREE_VOTERS}; machine single spare laptop
      for name in one two three; do incus launch debian on-$name --target $name; done
      on laptop "incus remote add home $(serve_client laptop)"`,
    steps: [
      { at: 'incus cluster remove three', before: 'on three "signal_daemon KILL"', input: YES },

      { at: STOP, on: ['three'], before: `spawn_daemon; eventually '(incus list || true) 2>&1 | has "no longer a cluster member"'` },
      { at: 'incusd cluster leave', input: YES },
      { at: 'incus cluster remove three', on: ['one'], input: YES, fails: /not found/ },
      { at: 'incus cluster add three', after: `on three "join_with $(tail -n 1 $OUTPUT)"; ${ALL_RUN}; ${THREE_VOTERS}` },

      { at: STOP, before: 'for name in two three; do on $name "signal_daemon KILL"; done' },
      { at: 'incusd cluster recover-from-quorum-loss  ', input: YES },
      { at: 'incus cluster remove two', input: YES },
      {
        at: 'incus cluster remove three',
        input: YES,
        after: `for name in two three; do
            on $name "incusd cluster leave --force -q; systemctl start incusd; join_with $(incus cluster add $name -q | tail -n 1)"
          done; ${ALL_RUN}; ${THREE_VOTERS}`,
      },

      { at: 'incusd cluster repair-log', on: ['single'], before: `minimal_server; ${STOP}; rm -r /var/lib/incus/database/raft*` },
      { at: 'systemctl start', after: 'incus image list -f csv | has debian' },

      {
        at: 'incusd cluster show >',
        on: ['one', 'two', 'three'],
        before: `for name in one two three; do on $name '${STOP}; ip address add $(address | sed s/^10.0/10.1/)/24 dev eth0'; done`,
      },
      {
        at: 'incusd cluster edit <',
        after: `for name in one two three; do on $name spawn_daemon; done; eventually 'incus cluster list | has 10.1.0.3'; ${ALL_RUN}`,
      },

      { at: 'incusd cluster export-database', on: ['one'], words: FILE, after: 'cp /var/lib/incus/server.{crt,key} $LAB/spare/home' },
      {
        at: STOP,
        on: ['spare'],
        before: `on one 'incus stop --all --force'; for name in one two three; do on $name 'signal_daemon KILL'; done
          on one 'ip address flush dev eth0'; ip address add 10.1.0.1/24 dev eth0; systemctl start incusd`,
      },
      { at: 'incusd cluster restore-database', words: FILE },
      { at: 'incusd cluster restore-database', words: FILE },
      {
        at: 'incus cluster remove two',
        input: YES,
        after: `on laptop 'ip address add 10.1.0.99/24 dev eth0; incus remote set-url home https://10.1.0.1:8443; incus list home: | has on-one'`,
      },
    ],
  },
};
