import { expect, test } from '@jest/globals';
import { scenario } from './scenario.js';

const KERNEL = '/sys/kernel/security/apparmor';
const CACHE = '/var/lib/incus/cache/apparmor';

const pidOf = (name: string): string => `$(cut -d' ' -f1 /var/lib/incus/run/${name}/init)`;
const labelOf = (name: string): string => `$(cut -d' ' -f1 /proc/${pidOf(name)}/attr/apparmor/current)`;

const FILL = `for size in 1M 64k 4k; do dd if=/dev/zero of=/$size bs=$size count=64 conv=fsync; done
  while echo >/f$((n += 1)); do :; done`;

const expectedDenials = [
  /operation="mount".* name="\/srv\/"/,
  /operation="(signal|ptrace)".* profile="lxc-incus-root-.* peer="lxc-incus-one-/,
];

scenario('containers under AppArmor and cgroup v2', { from: 'initialized', expectedDenials }, (server) => {
  test('each container has a profile and a namespace of its own, and a second one compiles nothing', async () => {
    await server.ok('incus launch busybox one');
    const compiled = await server.ok(`ls --full-time ${CACHE}`);
    await server.ok('incus launch busybox two -c limits.memory.swap=false');
    expect(await server.ok(`ls --full-time ${CACHE}`)).toBe(compiled);
    expect(await server.ok(`echo ${labelOf('one')}`)).toMatch(/^(lxc-incus-one-\w+)\/\/&:\1:unconfined$/);
    expect(await server.ok(`echo ${labelOf('two')}`)).toMatch(/^(lxc-incus-two-\w+)\/\/&:\1:unconfined$/);
    expect(await server.ok('ls /var/lib/incus/containers/one/')).not.toContain('apparmor');
  });

  test('limits are applied, refused or reported', async () => {
    const swap = 'cat /sys/fs/cgroup/lxc.payload.two/memory.swap.max';
    expect(await server.ok(swap)).toBe('0');
    expect(await server.ok(`incus config set two limits.memory.swap=1MiB; ${swap}`)).toBe('1048576');
    expect(await server.ok(`incus config unset two limits.memory.swap; ${swap}`)).toBe('max');
    expect((await server.run('incus config set two limits.hugepages.64KB=1MiB')).stderr).toContain('hugetlb.64KB.max');
    expect((await server.run('incus config set two limits.memory.swap.priority=1')).stderr).toContain('no effect');
  });

  test('doctor names a container whose profile was unloaded, and commands still run in it', async () => {
    await server.ok(`label=${labelOf('two')}; printf %s "\${label%%//*}" >${KERNEL}/.remove`);
    await server.ok('incus exec two -- true; incus file pull two/etc/passwd -');
    expect((await server.run('incus admin doctor -f json')).stdout).toContain('were unloaded: two"');
  });

  test('a stop unloads everything, and raw.apparmor applies to commands and file transfers after a rename', async () => {
    await server.ok('incus stop -f two');
    expect(await server.ok(`ls ${KERNEL}/policy/{profiles,namespaces}`)).not.toContain('lxc-incus-two');
    await server.ok(`incus rename two three; incus config set three raw.apparmor='deny /secret w,'; incus start three`);
    expect((await server.run('incus exec three -- touch /secret')).stderr).toMatch(/permission denied/i);
    await server.ok('incus file push /etc/hostname three/public');
    expect((await server.run('incus file push /etc/hostname three/secret')).stderr).toMatch(/permission denied|forbidden/i);
    await server.ok('incus delete -f three');
    expect(await server.ok(`ls ${KERNEL}/policy/{profiles,namespaces}`)).not.toContain('lxc-incus-three');
  });

  test('privileged Debian boots without a failed unit, and mounts a tmpfs but no second procfs', async () => {
    await server.ok('incus launch debian root -c security.privileged=true');
    expect(await server.guestState('root')).toBe('running');
    await server.ok('incus exec root -- mount -t tmpfs tmpfs /mnt');
    expect((await server.run('incus exec root -- mount -t proc proc /srv')).status).toBe(32);
  });

  test('the label of a privileged container may signal only its own processes', async () => {
    const signal = (name: string): string => `aa-exec -p "${labelOf('root')}" -- sh -c "kill -0 ${pidOf(name)}"`;
    await server.ok(signal('root'));
    expect((await server.run(signal('one'))).stderr).toMatch(/permission denied/i);
    await server.ok('incus stop -f root one');
  });

  test.each([false, true])('a container at its quota starts, and can free space (privileged: %s)', async (privileged) => {
    const name = `full-${privileged}`;
    await server.ok(`incus storage show small || incus storage create small btrfs size=1GiB
      incus launch busybox ${name} -s small -d root,size=16MiB -c security.privileged=${privileged}`);
    expect((await server.run(`incus exec ${name} -- sh -c '${FILL}'`)).stderr).toMatch(/quota/i);
    await server.ok(`incus stop -f ${name}; incus start ${name}
      incus config device set ${name} root size=32MiB
      incus exec ${name} -- rm /1M
      incus delete -f ${name}`);
  });
});
