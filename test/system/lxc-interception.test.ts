/** System call interception and BPF tokens in real containers. Each container is started once, and gets every kind of caller. */
import { beforeAll, expect, test } from '@jest/globals';
import { copyFileSync, lstatSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { release, totalmem } from 'node:os';
import { join } from 'node:path';
import { inspectProcess } from '@incus/drivers/host/kernel/detached.js';
import { kernelAtLeast } from '@incus/drivers/instance/lxc/lxc-host.js';
import type { ContainerSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { MountSpec } from '@incus/drivers/instance/spec/mount.js';
import {
  bed,
  events,
  groupsNamed,
  hostCommand,
  monitorOf,
  newDriver,
  run,
  specOf,
  start,
  until,
  useBed,
  when,
} from '../fixtures/lxc-bed.js';
import { testIf } from '../fixtures/skip.js';

const KEY = 'security.syscalls.intercept';
const on = (...names: string[]): Record<string, string> => Object.fromEntries(names.map((name) => [`${KEY}.${name}`, 'true']));
const REFUSED = /Operation not permitted|permission denied/;
const MEMORY = { 'limits.memory': '123MiB' };
const MEMORY_BYTES = 123 * 1024 ** 2;

const bind = (source: string, target: string, isFile: boolean): MountSpec => ({
  ...{ device: target, source, target, isFile },
  ...{ readonly: false, recursive: false, idmapped: false, options: [] },
});

/** @param files Programs and scripts for the container, by path. */
async function launch(name: string, changes: Partial<ContainerSpec>, files: Readonly<Record<string, string>> = {}) {
  const spec = specOf(name, changes);
  copyFileSync(join(bed.base, 'probe'), join(spec.rootfsPath, 'bin/probe'));
  for (const [path, text] of Object.entries(files)) writeFileSync(join(spec.rootfsPath, path), text, { mode: 0o755 });
  const handle = await start(spec);
  const sh = async (script: string, user = 0): Promise<string> =>
    (await run(spec, handle, `exec 2>&1; ${script}`, { user, group: user })).stdout;
  const supervisor = (): number => Number.parseInt(readFileSync(join(bed.base, 'run', spec.key, 'intercept.pid'), 'utf8'), 10);
  const workers = (): string[] => readFileSync(`/proc/${supervisor()}/task/${supervisor()}/children`, 'utf8').match(/\d+/g) ?? [];
  return { spec, handle, sh, supervisor, workers };
}

when('system call interception', () => {
  useBed();
  beforeAll(() => {
    hostCommand(
      process.env['CC'] ?? 'cc',
      '-static',
      '-o',
      join(bed.base, 'probe'),
      join(import.meta.dirname, '../fixtures/syscall-probe.c'),
    );
  });

  test("mknod creates harmless devices with the caller's IDs, root directory and access, and no others", async () => {
    const foreign = join(bed.base, 'foreign');
    mkdirSync(foreign);
    const { spec, sh } = await launch('nodes', { config: on('mknod'), mounts: [bind(foreign, '/foreign', false)] });
    expect(await sh('umask 027; mknod zero c 1 5 && head -c 3 zero | wc -c; stat -c "%a %u %t:%T" zero')).toBe('3\n640 0 1:5');
    expect(await sh('mknod zero c 1 5')).toMatch(/File exists/);
    expect(await sh('mkdir -m 500 theirs; chown 7 theirs; probe mknodat theirs; ls theirs')).toBe('ok\nby-descriptor\nby-proc');
    expect(await sh('mkfifo pipe && mknod whiteout c 0 0 && echo made')).toBe('made');
    expect(await sh('mknod /dev/more c 1 5 && chmod 600 /dev/more && head -c 3 /dev/more | wc -c')).toBe('3');

    await sh('mkdir -p jail/in; cp /bin/busybox jail; ln -s /../../in jail/link; chroot jail /busybox mknod /link/null c 1 3');
    expect(lstatSync(join(spec.rootfsPath, 'root/jail/in/null')).isCharacterDevice()).toBe(true);

    for (const node of ['mem c 1 1', 'console c 5 1', 'disk b 1 5']) expect(await sh(`mknod ${node}`)).toMatch(REFUSED);
    expect(await sh('mknod /foreign/null c 1 3; ls /foreign')).toMatch(/^mknod: [^\n]*$/);
    await sh('chmod 777 /tmp');
    expect(await sh('mknod /tmp/null c 1 3', 1000)).toMatch(REFUSED);
    expect(await sh('unshare -U -r mknod /tmp/null c 1 3')).toMatch(/^mknod: .*not permitted/);
  });

  test("setxattr marks the container's own directories as opaque, and sets nothing else", async () => {
    const foreign = join(bed.base, 'open-to-all');
    hostCommand('mkdir', '-m', '777', foreign);
    const { spec, sh } = await launch('marks', { config: on('setxattr'), mounts: [bind(foreign, '/foreign', false)] });
    expect(await sh('mkdir layer; chown 7 layer; probe setxattr layer trusted.overlay.opaque')).toBe('ok');
    expect(
      hostCommand('getfattr', '--absolute-names', '--only-values', '-n', 'trusted.overlay.opaque', join(spec.rootfsPath, 'root/layer')),
    ).toBe('y');
    expect(await sh('probe setxattr layer user.mine')).toBe('ok');
    expect(await sh('probe setxattr layer trusted.overlay.redirect')).toBe('EPERM');
    expect(await sh('probe setxattr /foreign trusted.overlay.opaque')).toBe('EPERM');
    expect(await sh('probe setxattr layer trusted.overlay.opaque', 7)).toBe('EPERM');
    expect(await sh('mknod null c 1 3')).toMatch(REFUSED);
  });

  test('sysinfo reports the limit, uptime and processes of the container, also after a freeze', async () => {
    const { spec, sh } = await launch('figures', { config: { ...on('sysinfo'), ...MEMORY } });
    await bed.driver.freeze(spec);
    await bed.driver.unfreeze(spec);
    const [memory, uptime = 0, processes] = (await sh('exec probe sysinfo', 1000)).split(' ').map(Number);
    expect([memory, processes]).toEqual([MEMORY_BYTES, 2]);
    expect(uptime).toBeLessThanOrEqual(process.uptime() + 1);
  });

  testIf(process.arch === 'x64', 'needs x86_64')('32-bit programs get nodes, and a sysinfo of their size', async () => {
    const { sh } = await launch('narrow', { config: { ...on('mknod', 'sysinfo'), ...MEMORY } });
    expect(await sh('probe 32-bit; stat -c %t:%T narrow')).toBe(`${MEMORY_BYTES} 1234 ok\n1:5`);
  });

  test('sched_setscheduler serves root, for processes of the container only', async () => {
    const { sh } = await launch('scheduler', { config: { ...on('sched_setscheduler'), 'limits.kernel.nice': '0' } });
    expect(await sh('probe wake 0; probe wake 1')).toBe('3 ok\n3 ok');
    expect(await sh('probe wake 30000')).toBe('ESRCH');
    expect(await sh('probe wake 0', 1000)).toBe('EPERM');
  });

  test('mount serves the allowed file systems on devices that the container has, and follows changes of the keys', async () => {
    const image = join(bed.base, 'ext4.img');
    hostCommand('mkfs.ext4', '-q', image, '4M');
    const loop = hostCommand('losetup', '--find', '--show', image).trim();
    try {
      const config = { ...on('mount'), [`${KEY}.mount.allowed`]: 'hugetlbfs,proc' };
      const { spec, handle, sh } = await launch('mounts', { config, mounts: [bind(loop, '/dev/disk', true)] });
      const owner = (options: string): Promise<string> => sh(`mount ${options} /mnt && stat -c %u:%g /mnt && umount /mnt`);
      expect([await owner('-t hugetlbfs none'), await owner('-t hugetlbfs -o uid=7,gid=8 none')]).toEqual(['0:0', '7:8']);
      expect(await sh('mount -t proc none /mnt; cat /mnt/1/comm; umount /mnt')).toBe('init');
      expect(await owner('-t ext4 /dev/disk')).toMatch(REFUSED);

      const allowed = { ...spec, config: { ...config, [`${KEY}.mount.allowed`]: 'ext4' } };
      await bed.driver.update(spec, allowed, handle);
      expect(await owner('-t ext4 /dev/disk')).toBe('65534:65534');
      expect(await owner('-t ext4 -o errors=panic /dev/disk')).toMatch(REFUSED);
      expect(await owner('-t ext4 -o nonsense /dev/disk')).toMatch(/Invalid argument/);
      expect(await sh('unshare -U -r -m mount -t ext4 /dev/disk /mnt')).toMatch(/^mount: permission denied/);

      await bed.driver.update(allowed, { ...spec, config: { ...allowed.config, ...on('mount.shift') } }, handle);
      expect(await owner('-t ext4 /dev/disk')).toBe('0:0');
      expect(await sh('mount -t ext4 -o ro,noexec /dev/disk /mnt; grep " /mnt " /proc/mounts')).toMatch(/ ext4 ro,nodev,noexec/);

      // The device is still mounted, so the kernel would share that file system without opening the device.
      const other = await launch('diskless', { config: allowed.config });
      hostCommand('cp', '-a', loop, join(other.spec.rootfsPath, 'root/disk'));
      expect(await other.sh('mount -t ext4 -o ro /root/disk /mnt')).toMatch(REFUSED);
    } finally {
      hostCommand('losetup', '--detach', loop);
    }
  });

  test('mount.fuse runs confined in the container, and only once when a signal makes the caller repeat its call', async () => {
    const script = `#!/bin/sh
      echo "$* $(hostname) $(grep Seccomp: /proc/self/status) $(mknod /root/null c 1 3 && echo served)" >>/root/calls
      killall -USR1 probe; until [ -e /root/signalled ]; do sleep 0.01; done`;
    const config = { ...on('mount', 'mknod'), [`${KEY}.mount.fuse`]: 'ext4=fuse2fs' };
    const { sh } = await launch('fused', { config }, { 'sbin/mount.fuse': script });
    expect(await sh('probe mount /mnt ext4; cat calls')).toBe('ok\nfuse2fs#source /mnt -o an=option,ro fused Seccomp:\t2 served');
    expect(await sh('rm /sbin/mount.fuse; probe mount /mnt ext4')).toBe('ENODEV');
  });

  test("bpf attaches plain device filters below the container's cgroup", async () => {
    const { sh } = await launch('filters', { config: on('bpf', 'bpf.devices') });
    expect(await sh('mount -t cgroup2 none /mnt; mkdir /mnt/inner; probe deny-devices /mnt/inner')).toBe('denied ok');
    expect(await sh('probe deny-devices /mnt; probe deny-devices /root; probe call-helper')).toBe('EPERM\nEPERM\nEPERM');
  });

  test('a path that hangs blocks neither other calls nor the stop, and the number of workers is bounded', async () => {
    const { spec, sh, workers, supervisor } = await launch('hanging', { config: on('mknod') });
    await sh('probe silent-fuse /mnt >/dev/null 2>&1 & until grep -q silent /proc/mounts; do sleep 0.01; done');
    const hang = (count: number): Promise<string> => sh(`for i in $(seq ${count}); do mknod /mnt/a/null c 1 3 >/dev/null 2>&1 & done`);
    await hang(1);
    await until('a worker', () => workers().length === 1);
    expect(await sh('mknod null c 1 3 && echo served')).toBe('served');
    await hang(40);
    await until('all workers', () => workers().length >= 32);
    expect(await sh('until [ $(pidof mknod | wc -w) = 41 ]; do sleep 0.01; done; echo waiting')).toBe('waiting');
    expect(workers()).toHaveLength(32);
    const pid = supervisor();
    await bed.driver.kill(spec);
    expect([inspectProcess(pid), groupsNamed(spec.key)]).toEqual([undefined, []]);
  });

  test('children of init are served without a daemon, and after the supervisor was killed', async () => {
    const inittab = "::respawn:/bin/sh -c 'read name </go; mknod /root/$name c 1 3'\n";
    hostCommand('mkfifo', join(specOf('lasting').rootfsPath, 'go'));
    const { spec, sh, supervisor } = await launch('lasting', { config: on('mknod') }, { 'etc/inittab': inittab });
    const ask = (name: string): string => hostCommand('sh', '-c', 'echo "$0" >"$1"', name, join(spec.rootfsPath, 'go'));
    const created = (name: string) => until(name, () => lstatSync(join(spec.rootfsPath, 'root', name), { throwIfNoEntry: false }));
    const first = supervisor();
    await bed.driver.close();
    ask('alone');
    await created('alone');

    bed.driver = newDriver();
    await bed.driver.open(events);
    expect(await sh('mknod adopted c 1 3 && echo served')).toBe('served');
    expect(supervisor()).toBe(first);
    process.kill(first, 'SIGKILL');
    await until('the end of the supervisor', () => inspectProcess(first) === undefined);
    ask('again');
    await created('again');
    expect(await sh('mknod later c 1 3 && echo served')).toBe('served');
  });

  test('a container that stops while no daemon runs leaves no cgroup', async () => {
    const { spec, handle } = await launch('orphan', { config: on('mknod') });
    const monitor = monitorOf(handle.pid);
    await bed.driver.close();
    process.kill(handle.pid, 'SIGKILL');
    await until('the end of the monitor', () => inspectProcess(monitor) === undefined);
    bed.driver = newDriver();
    await bed.driver.open(events);
    expect(groupsNamed(spec.key)).toEqual([]);
  });

  test('a privileged container, and a call that the deny list names, are not intercepted', async () => {
    const privileged = await launch('trusted', { config: { ...on('sysinfo'), ...MEMORY }, privileged: true, idmap: [] });
    expect(await privileged.sh('probe sysinfo')).toMatch(new RegExp(`^${totalmem()} `));
    const { sh } = await launch('denied', { config: { ...on('mknod', 'sysinfo'), 'security.syscalls.deny': 'sysinfo errno 1' } });
    expect(await sh('probe sysinfo; mknod null c 1 3 && echo served')).toBe('EPERM\nserved');
  });

  testIf(kernelAtLeast(release(), 6, 9), 'needs Linux 6.9')(
    'a BPF token allows what was delegated, and an unknown name fails the start',
    async () => {
      const config = { 'security.bpffs.delegate_cmds': 'map_create, prog_load', 'security.bpffs.delegate_maps': 'hash,array' };
      const { sh } = await launch('tokens', { config });
      expect(await sh('grep /sys/fs/bpf /proc/mounts')).toMatch(/delegate_cmds=map_create:prog_load,delegate_maps=hash:array/);
      expect(await sh('probe map /sys/fs/bpf hash; probe map /sys/fs/bpf lru')).toBe('ok\nEPERM');
      const moved = await launch('moved', { config: { ...config, 'security.bpffs.path': '/mnt' } });
      expect(await moved.sh('probe map /mnt hash')).toBe('ok');
      await expect(launch('wrong', { config: { 'security.bpffs.delegate_maps': 'nonsense' } })).rejects.toThrow(
        'the kernel refuses "nonsense" in security.bpffs.delegate_maps',
      );
    },
  );
});
