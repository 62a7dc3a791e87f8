import { expect, test } from '@jest/globals';
import { quote } from './command.js';
import { scenario } from './scenario.js';

const STATEFUL = '-c migration.stateful=true';
const LIMITS = '-c limits.memory=200MiB -c limits.processes=300 -c limits.cpu.allowance=200ms/100ms';
const NAMESPACES = '/sys/kernel/security/apparmor/policy/namespaces';

const pidOf = (name: string): string => `$(cut -d' ' -f1 /var/lib/incus/run/${name}/init)`;
const labelOf = (name: string): string => `cat /proc/${pidOf(name)}/attr/apparmor/current`;
const rootOf = (name: string): string => `/var/lib/incus/containers/${name}/rootfs`;
const cycle = (name: string): string => `incus stop --stateful ${name}; incus start ${name}`;

/** The test makes `/kmsg` in a file system that allows devices, so only the cgroup's filter refuses it. */
const OPEN_KMSG = '(true >/kmsg) 2>&1 | grep -o "not permitted" || echo opened';
/** A program for Node that numbers its answers. */
const COUNTER = 'let count = 0; net.createServer((socket) => socket.on("data", () => socket.write(++count + os.EOL))).listen(7000)';

/** Each connection to this port gets a shell, which descends from the first process. */
const serveShell = (name: string): string => `incus exec ${name} -- sh -c 'setsid nc -ll -p 7000 -e /bin/sh </dev/null >/dev/null 2>&1 &'`;
/** Defines `ask COMMAND`, which prints one line of that shell. */
const connect = (name: string): string => `until address=$(incus list -f csv -c 4 '^${name}$' | grep -o '^[0-9.]\\+'); do sleep 1; done
  exec 3<>/dev/tcp/$address/7000
  ask() { echo "$1" >&3; read -r -t 120 -u 3 answer; echo "$answer"; }`;

scenario('containers with their memory, under AppArmor and cgroup v2', { from: 'initialized' }, (server) => {
  test.each([
    ['plain', ''],
    ['privileged', '-c security.privileged=true'],
  ])('a %s container keeps its connection and its confinement through three stops', async (name, options) => {
    await server.ok(`incus launch busybox ${name} ${STATEFUL} ${LIMITS} ${options}; ${serveShell(name)}
      mknod -m 666 ${rootOf(name)}/zero c 1 5; mknod -m 666 ${rootOf(name)}/kmsg c 1 11`);
    const label = await server.ok(labelOf(name));
    const answers = await server.ok(`${connect(name)}
      ask 'echo $((count = 0))'
      for round in 1 2 3; do ${cycle(name)}; ask 'echo $((count += 1))'; done
      ask 'head -n 1 /proc/meminfo | tr -s " "'
      ask 'head -c 3 /zero | wc -c'
      ask '${OPEN_KMSG}'
      ask 'cat /proc/sys/net/mptcp/enabled'
      ask 'echo resumed >/dev/console; echo written'`);
    expect(answers.split('\n')).toEqual(['0', '1', '2', '3', 'MemTotal: 204800 kB', '3', 'not permitted', '0', 'written']);
    expect(await server.ok(labelOf(name))).toBe(label);
    expect(await server.ok(`cat /proc/${pidOf(name)}/cgroup`)).toBe(`0::/lxc.payload.${name}`);
    const limits = await server.ok(`cat /sys/fs/cgroup/lxc.payload.${name}/{memory,pids,cpu}.max`);
    expect(limits.split('\n')).toEqual([String(200 * 2 ** 20), '300', '200000 100000']);
    expect(await server.ok(`incus console ${name} --show-log`)).toContain('resumed');
  });

  test('the device filter and the limits of a restored container follow its configuration', async () => {
    const answers = await server.ok(`${connect('plain')}
      incus config device add plain log unix-char path=/dev/kmsg --quiet; ask '${OPEN_KMSG}'
      incus config device remove plain log --quiet; ask '${OPEN_KMSG}'
      incus config set plain limits.memory=300MiB; ask 'head -n 1 /proc/meminfo | tr -s " "'`);
    expect(answers.split('\n')).toEqual(['opened', 'not permitted', 'MemTotal: 307200 kB']);
  });

  test('a snapshot brings its memory back', async () => {
    await server.ok(`incus delete -f privileged; incus exec plain -- sh -c 'echo before >/dev/mark'
      incus snapshot create plain saved --stateful
      incus exec plain -- sh -c 'echo after >/dev/mark; killall nc'
      incus snapshot restore plain saved --stateful`);
    expect(await server.ok(`${connect('plain')}; ask 'cat /dev/mark'`)).toBe('before');
  });

  test('a renamed container resumes under its new profile, and leaves nothing of the old one', async () => {
    await server.ok('incus stop --stateful plain; incus rename plain renamed; incus start renamed');
    expect(await server.ok(`${connect('renamed')}; ask 'cat /dev/mark'`)).toBe('before');
    expect(await server.ok(labelOf('renamed'))).toMatch(/^(lxc-incus-renamed-\w+)\/\/&:\1:unconfined \(enforce\)$/);
    expect(await server.ok(`ls ${NAMESPACES}`)).not.toContain('lxc-incus-plain-');
  });

  test('a container that has loaded AppArmor profiles is refused', async () => {
    const parser = `echo 'profile own { file, }' | apparmor_parser --skip-cache --namespace $(basename ${NAMESPACES}/lxc-incus-renamed-*)`;
    await server.ok(`${parser} --add`);
    expect((await server.run('incus stop --stateful renamed')).stderr).toContain('has loaded AppArmor profiles');
    await server.ok(`${parser} --remove`);
  });

  test('an application resumes with its port and its log', async () => {
    await server.ok(`incus launch registry:web:1 app ${STATEFUL} -c oci.entrypoint='nc -ll -p 7000 -e /bin/sh'`);
    const answers = await server.ok(`${connect('app')}
      ask 'echo $((count = 0))'
      for round in 1 2; do ${cycle('app')}; ask 'echo $((count += 1))'; done
      ask 'echo resumed >/dev/console; echo written'`);
    expect(answers.split('\n')).toEqual(['0', '1', '2', 'written']);
    expect(await server.ok('incus console app --show-log')).toContain('resumed');
  });

  test('each thread of a Node that is not root resumes with the label and the system call filter', async () => {
    await server.ok(`incus create registry:web:1 node ${STATEFUL} -c security.nesting=true -c oci.uid=1000 -c oci.gid=1000 \\
        -c oci.entrypoint=${quote(`/lib/incus-ts/bin/node -e '${COUNTER}'`)}
      for name in lib lib64; do incus config device add node $name disk source=/usr/$name path=/$name readonly=true; done
      incus start node`);
    expect(await server.eventually(`${connect('node')}; ask first`)).toBe('1');
    const tasks = `/proc/$(pgrep -f '^/lib/incus-ts/bin/node')/task/*`;
    const threads = `cat ${tasks}/attr/apparmor/current; grep -h -e ^Seccomp -e ^Cap -e ^Uid ${tasks}/status`;
    const before = await server.ok(threads);
    expect(before.match(/^lxc-incus-node-/gm)?.length).toBeGreaterThan(1);
    expect(await server.ok(`${connect('node')}; ask second; ${cycle('node')}; ask third`)).toBe('2\n3');
    expect(await server.ok(threads)).toBe(before);
    await server.ok('incus delete -f node');
  });

  test('restored containers outlive the daemon, stop cleanly, and reboot from inside', async () => {
    const answers = await server.ok(
      `${connect('renamed')}; systemctl restart incusd; ask 'cat /dev/mark'; ${cycle('renamed')}; ask 'echo again'`,
    );
    expect(answers).toBe('before\nagain');
    await server.ok('incus exec app -- true; incus stop -f app; incus exec renamed -- reboot');
    await server.eventually('incus exec renamed -- test ! -e /dev/mark');
    await server.ok(`${cycle('renamed')}; incus stop renamed --timeout 120; incus delete renamed app`);
    expect(await server.ok(`ls /sys/fs/cgroup ${NAMESPACES}; ps -e -o args`)).not.toMatch(
      /(payload\.|monitor\.|incus-)(app|renamed)|sidecar revive/,
    );
  });

  test('a container with systemd is refused, and runs on', async () => {
    await server.ok(`incus launch debian systemd ${STATEFUL}`);
    expect(await server.guestState('systemd')).toBe('running');
    const before = await server.ok(`echo ${pidOf('systemd')}`);
    expect((await server.run('incus stop --stateful systemd')).stderr).toContain('it runs systemd');
    expect(await server.ok(`incus exec systemd -- systemctl is-system-running; echo ${pidOf('systemd')}`)).toBe(`running\n${before}`);
    await server.ok('incus delete -f systemd');
  });
});
