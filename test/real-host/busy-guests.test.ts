import { expect, test } from '@jest/globals';
import { scenario } from './scenario.js';

const CGROUPS = '/sys/fs/cgroup';
const SERVICE = `${CGROUPS}/incusd.service`;
const GUEST = `${CGROUPS}/lxc.payload.busy`;
const HELPERS = `pgrep -f '^[^ ]*incus-sidecar (lane|broker|agent|monitor)'`;

/** Returns when one more process holds 32 MiB. By size, the kernel would kill the daemon before it. */
const EAT_MEMORY = '(dd if=/dev/zero bs=32M count=1 | { head -c1; sleep 9999; } &) | head -c1';
const EAT_CPU = 'for n in $(seq 20); do while :; do :; done & done';
const EAT_DISK = 'for n in 1 2 3 4; do while :; do dd if=/dev/zero of=/file$n bs=1M count=64 conv=fsync; done & done';

scenario('guests that use all they can get', { from: 'initialized' }, (server) => {
  const inGuest = (script: string): Promise<string> => server.ok(`incus exec busy -- sh -c '(${script}) >/tmp/out 2>&1'`);

  /** The distinct OOM scores, nice values, I/O classes and cgroups of the processes that a command lists. */
  async function ranksOf(listing: string): Promise<string[]> {
    const lines = await server.ok(`for pid in $(${listing}); do
        read -ra stat </proc/$pid/stat
        echo $(</proc/$pid/oom_score_adj) \${stat[-34]} $(ionice -p $pid | cut -d: -f1) $(</proc/$pid/cgroup)
      done`);
    return [...new Set(lines.split('\n'))].sort();
  }

  test('the daemon and its helpers are protected, beside the cgroups of containers', async () => {
    await server.ok('incus launch busybox busy');
    expect(await ranksOf('pgrep -x incusd')).toEqual(['-900 0 none 0::/incusd.service']);
    expect(await ranksOf(HELPERS)).toEqual(['-900 0 none 0::/incus.programs', '-900 0 none 0::/incusd.service']);
    const settings = (group: string): Promise<string> => server.ok(`cd ${group}; echo $(cat cpu.weight io.weight memory.min)`);
    expect(await settings(SERVICE)).toBe(`1000 default 1000 ${192 * 2 ** 20}`);
    for (const group of [GUEST, `${CGROUPS}/incus.programs`, `${CGROUPS}/incus.outliving`])
      expect(await settings(group)).toBe('100 default 100 0');
  });

  test('a container, its monitor, its sessions, its proxy and dnsmasq inherit nothing', async () => {
    await server.ok(`incus config device add busy web proxy listen=tcp:127.0.0.1:8080 connect=tcp:127.0.0.1:80
      incus query -X POST /1.0/instances/busy/exec -d '{"command": ["sleep", "7777"]}'`);
    const command = await server.eventually(`pgrep -xf 'sleep 7777'`);
    expect(await ranksOf(`cut -d' ' -f1,3 /var/lib/incus/run/busy/init`)).toEqual([
      '0 0 none 0::/lxc.monitor.busy',
      '0 0 none 0::/lxc.payload.busy',
    ]);
    expect(await ranksOf(`echo ${command}`)).toEqual([expect.stringMatching(/^0 0 none 0::\/lxc.payload.busy/)]);
    expect(await ranksOf(`ps -o ppid= ${command}`)).toEqual(['0 0 none 0::/incus.programs']);
    // A helper joins the group of its guest after a second.
    await server.eventually(`[ $(wc -l <${CGROUPS}/incus.helpers.busy/cgroup.procs) = 2 ]`);
    expect(await ranksOf(`pgrep -f '^[^ ]*incus-sidecar proxy'`)).toEqual(['0 0 none 0::/incus.helpers.busy']);
    expect(await ranksOf('pgrep -f ^dnsmasq.*incusbr0')).toEqual(['0 0 none 0::/incus.outliving']);
  });

  test.each(['1', 'self'])('a container cannot lower the OOM score of process %s', async (pid) => {
    const { stderr } = await server.run(`incus exec busy -- sh -c 'echo -1 >/proc/${pid}/oom_score_adj'`);
    expect(stderr).toMatch(/permission denied/i);
  });

  test('a launch works while a guest uses all CPU time and disk bandwidth', async () => {
    await inGuest(`${EAT_CPU}; ${EAT_DISK}`);
    expect(await server.ok('incus launch -q busybox other; incus exec other -- echo here; incus delete -f other')).toBe('here');
    await server.ok('incus restart -f busy');
  });

  test('a guest that uses all memory is swapped out and killed, and the daemon is not', async () => {
    const daemon = await server.ok('pgrep -x incusd');
    // Huge pages take all but 200 MiB. Filling that memory would be slow under emulation.
    await server.ok(`sync; sysctl vm.drop_caches=1
      sysctl vm.nr_hugepages=$(awk '/^MemAvailable/ { print int($2 / 2048) - 100 }' /proc/meminfo)`);
    await inGuest(`while [ $(cat ${CGROUPS}/memory.swap.current) -lt ${16 * 2 ** 20} ]; do ${EAT_MEMORY}; done`);
    expect(Number(await server.ok(`cat ${GUEST}/memory.swap.current`))).toBeGreaterThan(0);
    expect(await server.ok('incus list -f csv -c ns')).toBe('busy,RUNNING');
    expect(await server.ok(`cat ${SERVICE}/memory.swap.current`)).toBe('0');
    // Calls the OOM killer. The emulated kernel would first page for many minutes.
    await server.ok('echo f >/proc/sysrq-trigger');
    await server.eventually(`grep '^oom_kill [1-9]' ${GUEST}/memory.events`);
    await server.ok('sysctl vm.nr_hugepages=0; incus delete -f busy');
    expect(await server.ok('pgrep -x incusd')).toBe(daemon);
  });
});
