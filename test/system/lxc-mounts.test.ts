/** How mounts reach a container. What its root can do to them afterwards is in `test/confinement/`. */
import { afterEach, expect, jest, test } from '@jest/globals';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, lchownSync, mkdirSync, mkdtempSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { mountPointsBelow, unmountBelow } from '@incus/drivers/host/disks/mount.js';
import type { ContainerSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { MountSpec } from '@incus/drivers/instance/spec/mount.js';
import { bed, events, hostCommand, newDriver, run, SIDECAR, specOf, start, until, useBed, when } from '../fixtures/lxc-bed.js';

jest.setTimeout(60_000);

const GUEST_ROOT = 1_000_000;

const disk = (device: string, source: string, more: Partial<MountSpec> = {}): MountSpec => ({
  device,
  source,
  target: `/mnt/${device}`,
  readonly: false,
  recursive: false,
  isFile: false,
  idmapped: false,
  options: [],
  ...more,
});

const devicesOf = ({ key }: ContainerSpec): string => join(bed.base, 'devices', key);

function hostDirectory(...below: string[]): string {
  const path = mkdtempSync(join(bed.base, 'host-'));
  chmodSync(path, 0o777);
  for (const name of below) mkdirSync(join(path, name), { recursive: true });
  return path;
}

/** Gives a container the mounts at its start, or while it runs. @returns A shell in it. */
async function withMounts(moment: string, plain: ContainerSpec, mounts: MountSpec[]): Promise<(script: string) => Promise<string>> {
  const spec = { ...plain, mounts };
  const handle = await start(moment === 'at the start' ? spec : plain);
  if (moment !== 'at the start') await bed.driver.update(plain, spec, handle);
  return async (script) => (await run(spec, handle, script)).stdout;
}

async function restartDriver(): Promise<void> {
  await bed.driver.close();
  bed.driver = newDriver();
  await bed.driver.open(events);
}

const MOMENTS = ['at the start', 'while it runs'];

when('the mounts of containers', () => {
  useBed();
  afterEach(() => unmountBelow(bed.base));

  test.each(MOMENTS)('options are applied %s, and the host keeps no mount', async (moment) => {
    const plain = specOf('options');
    const made = { kind: 'tmpfs', bytes: undefined, defaults: { uid: 0, gid: 0, mode: 0o777 }, chosen: {} } as const;
    const inside = await withMounts(moment, plain, [
      disk('flags', hostDirectory(), { options: ['noatime', 'nosuid', 'noexec', 'exec', 'from-an-older-release'] }),
      disk('alone', hostDirectory(), { options: ['unbindable'] }),
      disk('memory', join(devicesOf(plain), 'disk.memory'), { made, options: ['nr_inodes=77'] }),
    ]);
    expect(await inside('grep /mnt/flags /proc/self/mountinfo')).toContain(' rw,nosuid,noatime ');
    expect(await inside('grep /mnt/alone /proc/self/mountinfo')).toContain(' unbindable ');
    expect(await inside('stat -f -c %c /mnt/memory')).toBe('77');
    expect(await mountPointsBelow(bed.base)).toEqual([]);
  });

  test('the file system of a block device gets its own options', async () => {
    const plain = specOf('block');
    const image = join(hostDirectory(), 'image');
    hostCommand('mkfs.ext4', '-q', image, '8M');
    const blockDevice = hostCommand('losetup', '--find', '--show', image).trim();
    try {
      const block = (option: string): MountSpec =>
        disk('block', join(devicesOf(plain), 'disk.block'), { made: { kind: 'filesystem', blockDevice }, options: [option] });
      await expect(start({ ...plain, mounts: [block('nonsense')] })).rejects.toThrow('Failed to start device "block"');
      expect(existsSync(devicesOf(plain))).toBe(false);
      const inside = await withMounts('at the start', plain, [block('commit=77')]);
      expect(await inside('grep /mnt/block /proc/mounts')).toContain('commit=77');
    } finally {
      hostCommand('losetup', '--detach', blockDevice);
    }
  });

  test.each(MOMENTS)('only a disk with a propagation shows later mounts, when it is added %s', async (moment) => {
    const top = hostDirectory();
    hostCommand('mount', '--make-shared', '-t', 'tmpfs', 'tmpfs', top);
    mkdirSync(join(top, 'later'));
    const mounts = [disk('plain', top), disk('slave', top, { options: ['rslave'] }), disk('shared', top, { options: ['shared'] })];
    const inside = await withMounts(moment, specOf('later'), mounts);
    hostCommand('mount', '-t', 'tmpfs', 'tmpfs', join(top, 'later'));
    writeFileSync(join(top, 'later/file'), '');
    expect(await inside('ls /mnt/*/later/file')).toBe('/mnt/shared/later/file\n/mnt/slave/later/file');
  });

  test('with the default of an upgraded server, the disks without restrictions show later mounts', async () => {
    const top = hostDirectory();
    hostCommand('mount', '--make-shared', '-t', 'tmpfs', 'tmpfs', top);
    mkdirSync(join(top, 'later'));
    const mounts = [disk('plain', top), disk('private', top, { options: ['private'] }), disk('readonly', top, { readonly: true })];
    const inside = await withMounts('at the start', specOf('upgraded', { showsLaterMounts: true }), mounts);
    hostCommand('mount', '-t', 'tmpfs', 'tmpfs', join(top, 'later'));
    writeFileSync(join(top, 'later/file'), '');
    expect(await inside('ls /mnt/*/later/file')).toBe('/mnt/plain/later/file');
  });

  test('a privileged container sends its mounts to the host through a shared disk that was added while it runs', async () => {
    const top = hostDirectory();
    hostCommand('mount', '--make-shared', '-t', 'tmpfs', 'tmpfs', top);
    const plain = specOf('peer', { privileged: true, idmap: [] });
    const inside = await withMounts('while it runs', plain, [disk('top', top, { options: ['rshared'] })]);
    await inside('mkdir /mnt/top/own && mount -t tmpfs tmpfs /mnt/top/own');
    expect(await mountPointsBelow(top)).toEqual([join(top, 'own'), top]);
  });

  test('a read-only root gets the mount points of its disks, and the flags of its options', async () => {
    const source = hostDirectory();
    writeFileSync(join(source, 'file'), 'text');
    const plain = specOf('readonly', { rootReadonly: true, rootOptions: ['nosuid'] });
    const inside = await withMounts('at the start', plain, [
      disk('directory', source, { target: '/new/directory' }),
      disk('file', join(source, 'file'), { target: '/new/file', isFile: true }),
    ]);
    expect(await inside('cat /new/directory/file /new/file')).toBe('texttext');
    expect(await inside('grep " / " /proc/mounts')).toContain(' ro,nosuid,');
  });

  test.each(MOMENTS)('a link that the guest can have made does not lead a disk out of its directory %s', async (moment) => {
    const plain = specOf('links');
    const secret = hostDirectory();
    const shared = hostDirectory('releases/1');
    writeFileSync(join(shared, 'releases/1/file'), 'inside');
    writeFileSync(join(secret, 'file'), 'outside');
    for (const [name, target, owner] of [
      ['of-guest', secret, GUEST_ROOT],
      ['of-host', secret, 0],
      ['current', 'releases/1', GUEST_ROOT],
    ] as const) {
      symlinkSync(target, join(shared, name));
      lchownSync(join(shared, name), owner, owner);
    }
    const refused = [
      [disk('outer', shared), disk('inner', join(shared, 'of-guest'))],
      [disk('outer', shared, { idmapped: true }), disk('inner', join(shared, 'of-host'))],
      [disk('inner', join(shared, 'of-guest/new'), { createsSource: true })],
    ];
    for (const mounts of refused) {
      await expect(withMounts(moment, plain, mounts)).rejects.toThrow(/device "inner": The link .* leads out of a directory/);
      await bed.driver.kill(plain);
      await bed.driver.release(plain);
    }
    expect(existsSync(join(secret, 'new'))).toBe(false);
    const allowed = [disk('outer', shared), disk('a', join(shared, 'current')), disk('b', join(shared, 'of-host'))];
    expect(await (await withMounts(moment, plain, allowed))('cat /mnt/a/file /mnt/b/file')).toBe('insideoutside');
  });

  test('a source that is swapped for a link while it is staged never shows what the link leads to', async () => {
    const shared = hostDirectory('data/inside');
    const secret = hostDirectory('outside');
    symlinkSync(secret, join(shared, 'link'));
    const swapping = 'cd "$0"; while :; do mv -T data kept; mv -T link data; mv -T data link; mv -T kept data; done';
    const swapper = spawn('sh', ['-c', swapping, shared], { stdio: 'ignore', detached: true });
    const stage = join(hostDirectory(), 'stage');
    const ways = [
      [shared, 'data', ''],
      [join(shared, 'data'), '', 'exact'],
    ];
    const seen = new Set<string>();
    try {
      await until('staged and refused sources', () => {
        for (const way of [...ways, ...ways, ...ways]) {
          const { status, stderr } = spawnSync(SIDECAR, ['stage-all', stage, '0', '0', '', '', ...way, '', '0'], { encoding: 'utf8' });
          seen.add(status === 0 ? readdirSync(join(stage, '0')).join() : (/outside of|symbolic links/.exec(stderr)?.[0] ?? 'missing'));
        }
        return ['inside', 'outside of', 'symbolic links'].every((outcome) => seen.has(outcome));
      });
    } finally {
      process.kill(-Number(swapper.pid), 'SIGKILL');
      await once(swapper, 'exit');
      spawnSync('umount', ['--lazy', stage]);
    }
    expect(seen).not.toContain('outside');
  });

  test('a stage that a dead daemon has left does not block the next disk', async () => {
    const plain = specOf('leftover');
    const handle = await start(plain);
    hostCommand('mount', '--mkdir', '-t', 'tmpfs', 'tmpfs', join(devicesOf(plain), 'stage'));
    const spec = { ...plain, mounts: [disk('data', hostDirectory('seen'))] };
    await bed.driver.update(plain, spec, handle);
    expect((await run(spec, handle, 'ls /mnt/data')).stdout).toBe('seen');
    expect(spawnSync('mountpoint', ['-q', join(devicesOf(plain), 'stage')]).status).not.toBe(0);
  });

  test('the next daemon removes the stage of a container that runs', async () => {
    const spec = specOf('adopted');
    await start(spec);
    hostCommand(SIDECAR, 'stage-all', join(devicesOf(spec), 'stage'), '0', '0', '', '', hostDirectory('kept'), '', '', '', '0');
    await restartDriver();
    await bed.driver.recover(spec);
    expect(await mountPointsBelow(bed.base)).toEqual([]);
  });

  test("a recursive disk above the pools does not keep the host's mounts busy", async () => {
    const pools = join(bed.base, 'storage-pools');
    hostCommand('mount', '--mkdir', '--make-shared', '-t', 'tmpfs', 'tmpfs', pools);
    hostCommand('mount', '--mkdir', '-t', 'tmpfs', 'tmpfs', join(pools, 'pool'));
    const inside = await withMounts('at the start', specOf('above'), [disk('host', bed.base, { recursive: true, readonly: true })]);
    expect(await inside('grep -c /mnt/host/storage-pools/pool /proc/mounts')).toBe('1');
    hostCommand('umount', join(pools, 'pool'));
    expect(await inside('grep -c /mnt/host/storage-pools/pool /proc/mounts')).toBe('0');
  });

  test('a hook in raw.lxc can write to the root', async () => {
    const config = { 'raw.lxc': `lxc.hook.pre-start = sh -c 'echo hooked >"\${LXC_ROOTFS_PATH#dir:}/by-hook"'` };
    expect(await (await withMounts('at the start', specOf('hooked', { config }), []))('cat /by-hook')).toBe('hooked');
  });

  test('a hook in raw.lxc can mount the source of a restricted disk', async () => {
    const source = hostDirectory();
    const config = { 'raw.lxc': `lxc.hook.pre-start = sh -c 'mount -t tmpfs tmpfs ${source} && touch ${source}/file'` };
    const plain = specOf('mounting', { config });
    const made = { kind: 'tmpfs', bytes: undefined, defaults: { uid: 0, gid: 0, mode: 0o777 }, chosen: {} } as const;
    const mounts = [disk('data', source, { readonly: true }), disk('memory', join(devicesOf(plain), 'disk.memory'), { made })];
    const inside = await withMounts('at the start', plain, mounts);
    expect(await inside('mount -o remount,bind,rw /mnt/data; touch /mnt/data/new; ls /mnt/data')).toBe('file');
    expect(await inside('stat -f -c %T /mnt/memory')).toBe('tmpfs');
    expect(await mountPointsBelow(bed.base)).toEqual([source]);
  });

  test('a read-only root has its own options and those of raw.lxc', async () => {
    const config = { 'raw.lxc': 'lxc.rootfs.options = idmap=container,noatime' };
    const inside = await withMounts('at the start', specOf('both', { config, rootReadonly: true, rootOptions: ['nosuid'] }), []);
    expect(await inside('grep " / " /proc/mounts')).toContain(' ro,nosuid,noatime,');
  });

  test('a bind of Compose shows later mounts, and keeps no unmounted disk busy', async () => {
    const top = hostDirectory();
    hostCommand('mount', '--make-shared', '-t', 'tmpfs', 'tmpfs', top);
    hostCommand('mount', '--mkdir', '-t', 'tmpfs', 'tmpfs', join(top, 'former'));
    const inside = await withMounts('at the start', specOf('bind'), [disk('top', top, { recursive: true, shiftsIfPossible: true })]);
    hostCommand('umount', join(top, 'former'));
    hostCommand('mount', '--mkdir', '-t', 'tmpfs', 'tmpfs', join(top, 'later'));
    expect(await inside('grep -o "/mnt/top/[a-z]*" /proc/mounts')).toBe('/mnt/top/later');
  });
});
