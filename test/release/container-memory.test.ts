/** Containers that keep their memory, on one server. `test/release/confinement-resumed.test.ts` checks their confinement. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { type ProcessIdentity, signalProcess } from '@incus/drivers/host/kernel/detached.js';
import { hasCriu } from '../../tools/criu.mjs';
import { stockClient } from '../fixtures/daemon.js';
import { type MemoryGuest, MemorySite, PATIENCE_MS, Shell, SHELL_PORT } from '../fixtures/memory/memory-site.js';
import { describeIf, lacks, testIf, testUnless } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(240_000);

let site: MemorySite;

const eventually = (condition: () => boolean | Promise<boolean>, what: string): Promise<void> => until(condition, PATIENCE_MS, what);
const running = (name: string, word: string): ProcessIdentity[] => site.processesOf(name).filter(({ argv }) => argv[1] === word);

async function expectNoLeftovers(name: string): Promise<void> {
  await eventually(() => site.leftovers(name).length === 0, 'the cleanup').catch(() => undefined);
  expect(site.leftovers(name)).toEqual([]);
}

/** It has its connection, accepts new ones, and has no saved state. */
async function expectUndisturbed({ name, address, shell, value }: MemoryGuest, pool?: string): Promise<void> {
  expect([await shell.ask('echo $VALUE'), await site.valueOf(address)]).toEqual([value, value]);
  expect(site.state(name).status).toBe('Running');
  expect(existsSync(site.statePath(name, pool))).toBe(false);
}

async function expectBooted({ address, value }: MemoryGuest): Promise<void> {
  expect(await site.valueOf(address)).not.toBe(value);
}

async function restored(...how: Parameters<MemorySite['launch']>): Promise<MemoryGuest> {
  const guest = await site.launch(...how);
  await site.cycle(guest);
  return guest;
}

describeIf(process.getuid?.() === 0 && hasCriu(), 'needs root and CRIU')('a container with migration.stateful', () => {
  beforeAll(async () => {
    site = await MemorySite.start();
  });
  afterEach(async () => {
    if (!site.daemon.isRunning) await site.daemon.launch();
    for (const name of site.incus('list -cn -fcsv').split('\n').filter(Boolean)) {
      site.incus(`delete --force ${name}`);
      await expectNoLeftovers(name);
    }
  });
  afterAll(() => site.dispose());

  const KINDS: Parameters<MemorySite['launch']>[] = [
    ['system', 'security.privileged=false'],
    ['system', 'security.privileged=true'],
    ['test:app', 'oci.tty=true'],
    ['test:app', 'oci.tty=false'],
    ['test:app', 'oci.init=false'],
    ['test:app', 'oci.user=web'],
    ['test:app', 'security.privileged=true'],
  ];

  test.each(KINDS)('%s with %s keeps its memory, a connection, its output and what exec has left behind', async (image, key) => {
    const guest = await restored(image, key);
    const { name, shell } = guest;
    const left = site.exec(name, 'sleep 4242 </dev/null >/dev/null 2>&1 & echo $!');
    await site.cycle(guest);
    site.incus(`stop --stateful ${name}`);
    await expectNoLeftovers(name);
    site.incus(`start ${name}`);
    await expectUndisturbed(guest);
    expect(site.exec(name, `cat /proc/${left}/cmdline`)).toContain('4242');
    await shell.ask('kill -USR1 $MAIN');
    const output = image === 'system' ? `console --show-log ${name}` : `logs ${name}`;
    await eventually(() => site.incus(output).includes('signalled'), 'the output');
    site.incus(`stop ${name} --timeout 30`);
    expect(site.ends(name).filter(({ failed }) => failed)).toEqual([]);
  });

  testIf(stockClient() !== undefined, 'needs the stock client')('the stock client stops, snapshots and restores it', async () => {
    const guest = await site.launch('system');
    await site.cycle(guest, 'stock');
    site.incus(`snapshot create --stateful ${guest.name} one`, 'stock');
    site.incus(`restart --force ${guest.name}`, 'stock');
    site.incus(`snapshot restore --stateful ${guest.name} one`, 'stock');
    expect(await site.valueOf(guest.address)).toBe(guest.value);
  });

  test('a system container needs no NIC', async () => {
    site.incus('launch system alone --no-profiles --storage=default -c migration.stateful=true');
    const left = site.exec('alone', 'sleep 4242 </dev/null >/dev/null 2>&1 & echo $!');
    site.incus('stop --stateful alone');
    site.incus('start alone');
    expect(site.exec('alone', `cat /proc/${left}/cmdline`)).toContain('4242');
  });

  test('the key can be set while it runs', async () => {
    const guest = await site.launch('test:app', 'migration.stateful=false');
    site.incus(`config set ${guest.name} migration.stateful=true`);
    await site.cycle(guest);
    await site.cycle(guest);
  });

  test('it is not saved while a change waits for its next start', async () => {
    const guest = await site.launch('test:app');
    for (const [key, named] of [
      ['security.syscalls.deny=symlinkat', 'system call filter'],
      ['security.privileged=true', 'ID map'],
      ['oci.user=web', 'user'],
    ] as const) {
      site.incus(`config set ${guest.name} ${key}`);
      expect(site.refusal(`stop --stateful ${guest.name}`)).toContain(`only at its next start (${named})`);
      site.incus(`config unset ${guest.name} ${key.replace(/=.*/, '')}`);
    }
    await site.cycle(guest);
  });

  test('it keeps a kernel limit, its own sysctls, and the limits of its NIC', async () => {
    const guest = await site.launch('test:app', 'limits.kernel.nofile=777', '-d eth0,limits.ingress=10Mbit');
    await guest.shell.ask('cd /proc/sys/net; echo 999 >core/somaxconn; echo 500 >ipv4/ip_unprivileged_port_start');
    await guest.shell.ask('echo 600 900 >ipv4/ip_local_port_range');
    await site.cycle(guest);
    const read = 'ulimit -n; cat core/somaxconn ipv4/ip_local_port_range ipv6/ip_nonlocal_bind';
    expect(await guest.shell.ask(read)).toBe('777\n999\n600\t900\n0');
    const hostName = site.state(guest.name).network?.['eth0']?.host_name ?? '';
    expect(execFileSync('tc', ['class', 'show', 'dev', hostName], { encoding: 'utf8' })).toContain('10Mbit');
  });

  test('a connection over IPv6 stays open, and one on a link-local address is refused', async () => {
    site.incus('network create six ipv4.address=none ipv6.address=fd42:175::1/64 raw.dnsmasq=no-resolv');
    const guest = await site.launch('test:app');
    const { name } = guest;
    site.incus(`config device add ${name} eth1 nic name=eth1 network=six`);
    await guest.shell.ask('ip address add fd42:175::9/64 dev eth1; ip address add fe80::9/64 dev eth1');
    const client = await Shell.open('fd42:175::9');
    await client.ask('true');
    await site.cycle(guest);
    expect(await client.ask('echo $VALUE')).toBe(guest.value);
    await (await Shell.open('fe80::9%six')).ask('true');
    expect(site.refusal(`stop --stateful ${name}`)).toContain('link-local');
  });

  test('a periodic timer that expires during the pause ticks on', async () => {
    const guest = await site.launch('test:app');
    const program = join(site.daemon.dir, 'ticker');
    execFileSync('gcc', ['-static', '-o', program, join(ROOT, 'test/fixtures/memory/ticker.c')]);
    site.incus(`file push ${program} ${guest.name}/ticker`);
    await guest.shell.ask('/ticker >/dev/shm/ticks 2>&1 & true');
    await site.cycle(guest);
    const ticks = async (): Promise<number> => Number(await guest.shell.ask('wc -l </dev/shm/ticks'));
    const first = await ticks();
    await eventually(async () => (await ticks()) > first + 10, 'more ticks');
    await expectUndisturbed(guest);
  });

  test.each([
    ['address add 239.1.1.1/32 dev eth0 autojoin', 'multicast'],
    ['address add ff05::99/128 dev eth0 autojoin', 'multicast'],
    ['route add 10.9.0.0/16 dev eth0 table 7', 'outside of the main table'],
  ])('after ip %s it is refused, because CRIU would lose that', async (command, named) => {
    const guest = await site.launch('system');
    execFileSync('nsenter', ['--net', '--target', String(site.state(guest.name).pid), 'ip', ...command.split(' ')]);
    expect(site.refusal(`stop --stateful ${guest.name}`)).toContain(named);
    await expectUndisturbed(guest);
  });

  test('an interactive shell and an ephemeral container are refused with a remedy', () => {
    site.incus('launch test:app shell -c oci.entrypoint=/bin/sh -c oci.tty=true -c oci.init=true');
    expect(site.refusal('stop --stateful shell')).toContain('oci.tty=false');
    site.incus('launch test:app brief --ephemeral');
    expect(site.refusal('stop --stateful brief')).toContain('ephemeral');
  });

  test('its volume stays as it is while it is saved', async () => {
    const guest = await site.launch('test:app');
    for (const line of ['create default data', 'snapshot create default data old', `attach default data ${guest.name} /data`])
      site.incus(`storage volume ${line}`);
    site.incus(`stop --stateful ${guest.name}`);
    expect(site.refusal('storage volume snapshot restore default data old')).toContain('has a saved state');
    site.incus(`start ${guest.name}`);
    await expectUndisturbed(guest);
  });

  test('a sparse /etc/hostname is not copied', async () => {
    const guest = await site.launch('test:app');
    await guest.shell.ask('truncate -s 1G /etc/hostname');
    expect(site.refusal(`stop --stateful ${guest.name}`)).toContain('"hostname" is too large');
    await expectUndisturbed(guest);
  });

  test('health checks, a proxy device, egress rules and a pause work afterwards', async () => {
    const checks = ['healthcheck.command=["test","-e","/tmp/well"]', 'healthcheck.interval=200ms', 'healthcheck.retries=1'];
    const guest = await site.launch('test:app', 'egress.allow=good.test');
    const { name, shell } = guest;
    site.incus(`config set ${name} ${checks.join(' ')}`);
    site.incus(`config device add ${name} port proxy listen=tcp:127.0.0.1:18323 connect=tcp:127.0.0.1:${SHELL_PORT}`);
    const proxied = await Shell.open('127.0.0.1', 18_323);
    await proxied.ask('true');
    await site.cycle(guest);
    expect(await site.valueOf('127.0.0.1', 18_323)).toBe(guest.value);
    await eventually(() => site.state(name).x_health?.status === 'unhealthy', 'a failed check');
    await shell.ask('touch /tmp/well');
    await eventually(() => site.state(name).x_health?.status === 'healthy', 'a passed check');
    expect([site.fetchFrom(name, 'good.test'), site.fetchFrom(name, 'other.test')]).toEqual(['good.test', '']);
    site.incus(`pause ${name}`);
    expect(site.refusal(`stop --stateful ${name}`)).toContain('paused');
    site.incus(`resume ${name}`);
    await site.cycle(guest);
  });

  test('disks can be plugged in and removed afterwards, and a tmpfs keeps its files', async () => {
    const guest = await site.launch('test:app', 'oci.shm_size=4MiB');
    const { name, shell } = guest;
    const source = site.directory('disk');
    site.incus(`config device add ${name} before disk source=tmpfs: path=/before size=4MiB`);
    await shell.ask('exec 4>/before/file 5>/dev/shm/file; echo one >&4; echo two >&5');
    await site.cycle(guest);
    site.incus(`config device add ${name} after disk source=${source} path=/after`);
    await shell.ask('exec 6>/after/file');
    await site.cycle(guest);
    expect(await shell.ask('echo three >&6; echo more >&4; exec 4>&- 6>&-; cat /before/file /dev/shm/file')).toBe('one\nmore\ntwo');
    expect(readFileSync(join(source, 'file'), 'utf8')).toBe('three\n');
    site.incus(`config device remove ${name} before after`);
    await site.cycle(guest);
    expect(await shell.ask('grep -c "before\\|after" /proc/mounts')).toBe('0');
  });

  test('it keeps a deleted file, a tmpfs of its own and its host name', async () => {
    const guest = await site.launch('system');
    await guest.shell.ask(
      'echo gone >/tmp/gone; exec 4</tmp/gone; rm /tmp/gone; mkdir /own; mount -t tmpfs own /own; echo kept >/own/file',
    );
    await guest.shell.ask('hostname changed');
    await site.cycle(guest);
    await site.cycle(guest);
    expect(await guest.shell.ask('cat - /own/file <&4; hostname')).toBe('gone\nkept\nchanged');
  });

  test('its exit status and its restart policy apply', async () => {
    const guest = await restored('test:app', 'boot.autorestart=true', 'boot.autorestart.policy=on-failure');
    guest.shell.send('kill -USR2 $MAIN');
    await eventually(() => site.ends(guest.name)[0]?.reason === 'exited', 'its end');
    expect(site.ends(guest.name)[0]).toMatchObject({ exit_status: 7, action: 'restart' });
    await expectBooted(guest);
  });

  test('a lack of memory is named as the reason of its end', async () => {
    const { name, shell } = await restored('test:app', 'limits.memory=32MiB', 'limits.memory.swap=false');
    shell.send('echo 1000 >/proc/$MAIN/oom_score_adj; head -c 100000000 /dev/zero >/dev/shm/large');
    await site.untilStopped(name);
    expect(site.ends(name)[0]).toMatchObject({ reason: 'out-of-memory', memory_limit: '32MiB' });
  });

  test.each([
    ['reboot', 'rebooted'],
    ['poweroff', 'powered-off'],
  ])('%s works from inside, also under a new daemon', async (command, reason) => {
    const guest = await restored('system');
    await site.daemon.crash();
    await site.daemon.launch();
    guest.shell.send(command);
    await eventually(() => site.ends(guest.name)[0]?.reason === reason, 'its end');
    await (command === 'reboot' ? expectBooted(guest) : expectNoLeftovers(guest.name));
  });

  test('a stateful snapshot has the memory and the files of its moment, again and again', async () => {
    const guest = await site.launch('test:app');
    const { name, shell } = guest;
    await shell.ask('exec 4>>/tmp/file; echo before >&4');
    site.incus(`snapshot create --stateful ${name} one`);
    await shell.ask('echo after >&4');
    await expectUndisturbed(guest);
    for (const before of ['restart', 'stop']) {
      site.incus(`${before} --force ${name}`);
      site.incus(`snapshot restore --stateful ${name} one`);
      expect([await site.valueOf(guest.address), site.exec(name, 'cat /tmp/file')]).toEqual([guest.value, 'before']);
    }
    site.incus(`snapshot restore ${name} one`);
    await expectBooted(guest);
    expect(existsSync(site.statePath(name))).toBe(false);
  });

  test('a snapshot without memory discards the state of a stop', async () => {
    const guest = await site.launch('test:app');
    for (const line of ['snapshot create % one', 'stop --stateful %', 'snapshot restore % one', 'start %'])
      site.incus(line.replace('%', guest.name));
    await expectBooted(guest);
  });

  testUnless(lacks('filefrag'))('its state and its last writes are on the disk when the stop ends', async () => {
    const guest = await site.launch('test:app');
    await guest.shell.ask('yes | head -c 100000 >/written');
    site.incus(`stop --stateful ${guest.name}`);
    const state = site.statePath(guest.name);
    const files = [join(state, '../rootfs/written'), join(state, 'images/pages-1.img'), join(state, 'seal')];
    expect(execFileSync('filefrag', ['-v', ...files], { encoding: 'utf8' })).not.toContain('delalloc');
  });

  test('start --stateless discards the state', async () => {
    const guest = await site.launch('test:app');
    site.incus(`stop --stateful ${guest.name}`);
    site.incus(`start --stateless ${guest.name}`);
    await expectBooted(guest);
    expect(existsSync(site.statePath(guest.name))).toBe(false);
  });

  test('an open exec session and interception are refused by name', async () => {
    const guest = await site.launch('test:app');
    const session = site.daemon.incusInBackground(['exec', guest.name, '--', 'sleep', '4242']);
    await eventually(() => running(guest.name, '4242').length > 0, 'the session');
    expect(site.refusal(`stop --stateful ${guest.name}`)).toContain('"sleep" of an exec session');
    await expectUndisturbed(guest);
    await guest.shell.ask('killall sleep');
    await session;
    await site.cycle(guest);
    const intercepted = await site.launch('system', 'security.syscalls.intercept.mknod=true');
    expect(site.refusal(`stop --stateful ${intercepted.name}`)).toContain('security.syscalls.intercept');
    await expectUndisturbed(intercepted);
  });

  test('a dump that fills the root disk fails, and the container runs on', async () => {
    const source = site.directory('small', 'outside');
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=16m,mode=711', 'small', source]);
    site.incus(`storage create small dir source=${source}`);
    const guest = await site.launch('system', '--storage=small');
    await guest.shell.ask('mkdir /own; mount -t tmpfs own /own; head -c 20000000 /dev/urandom >/own/file');
    expect(site.refusal(`stop --stateful ${guest.name}`)).toContain('no room');
    await expectUndisturbed(guest, 'small');
    await guest.shell.ask('rm /own/file; large=$(yes | head -c 20000000)');
    expect(site.refusal(`stop --stateful ${guest.name}`)).toContain('no room');
    await expectUndisturbed(guest, 'small');
    for (const line of [`delete --force ${guest.name}`, 'storage delete small']) site.incus(line);
    execFileSync('umount', [source]);
  });

  test('a changed state is not restored', async () => {
    const guest = await site.launch('test:app');
    site.incus(`stop --stateful ${guest.name}`);
    for (const file of ['manifest.json', 'seal', 'init', 'images/inventory.img', 'images/pages-1.img']) {
      const path = join(site.statePath(guest.name), file);
      const content = readFileSync(path);
      appendFileSync(path, ' ');
      expect(site.refusal(`start ${guest.name}`)).toContain('The saved state is damaged');
      writeFileSync(path, content);
    }
    site.incus(`start ${guest.name}`);
    await expectUndisturbed(guest);
  });

  test('it does not resume with a different confinement, but after that is undone', async () => {
    const guest = await site.launch('test:app');
    const { name } = guest;
    const data = site.directory('data');
    site.incus(`config device add ${name} data disk source=${data} path=/data`);
    site.incus(`stop --stateful ${name}`);
    for (const [change, undo, named] of [
      ['set % security.privileged=true', 'unset % security.privileged', 'ID map'],
      ['set % security.syscalls.deny=symlinkat', 'unset % security.syscalls.deny', 'system call filter'],
      ['set % oci.capabilities=none', 'unset % oci.capabilities', 'capabilities'],
      ['set % oci.no_new_privileges=true', 'unset % oci.no_new_privileges', 'capabilities'],
      ['set % oci.readonly=true', 'unset % oci.readonly', 'root disk options'],
      ['set % oci.user=web', 'unset % oci.user', 'user'],
      ['device set % data readonly=true', 'device unset % data readonly', 'disks'],
      [`device set % data source=${site.directory('other')}`, `device set % data source=${data}`, 'sources of disks'],
      ['device unset % eth0 ipv4.address', `device set % eth0 ipv4.address=${guest.address}`, 'addresses'],
    ] as const) {
      site.incus(`config ${change.replace('%', name)}`);
      expect([change, site.refusal(`start ${name}`)]).toEqual([change, expect.stringMatching(`Changed: .*${named}`)]);
      await expectNoLeftovers(name);
      site.incus(`config ${undo.replace('%', name)}`);
    }
    site.incus(`start ${name}`);
    await expectUndisturbed(guest);
  });

  test('a restore that fails leaves nothing behind, and can be repeated', async () => {
    const guest = await site.launch('test:app');
    const { name } = guest;
    await guest.shell.ask('exec 4>/tmp/file');
    site.incus(`stop --stateful ${name}`);
    const path = join(site.statePath(name), '../rootfs/tmp/file');
    appendFileSync(path, 'longer');
    expect(site.refusal(`start ${name}`)).toContain('tmp/file has bad size');
    await expectNoLeftovers(name);
    writeFileSync(path, '');
    site.incus(`start ${name}`);
    await expectUndisturbed(guest);
  });

  async function expectArrivesWithoutMemory(...lines: readonly string[]): Promise<void> {
    const guest = await site.launch('test:app');
    const { name } = guest;
    const inNames = (line: string): string =>
      line.replaceAll('%', name).replaceAll('$DIR', site.daemon.dir).replace('$ADDRESS', guest.address);
    for (const line of ['snapshot create --stateful % one', 'stop --stateful %', ...lines]) site.incus(inNames(line));
    expect(site.refusal(`query -X PUT /1.0/instances/${name}/state -d {"action":"start","stateful":true} --wait`)).toContain('state');
    site.incus(`start ${name}`);
    // A copy has a new MAC address.
    execFileSync('ip', ['neighbour', 'flush', 'dev', 'memory0']);
    await expectBooted(guest);
    expect(existsSync(site.statePath(name))).toBe(false);
    expect(site.refusal(`snapshot restore --stateful ${name} one`)).toMatch(/stateless|does not exist/);
    await expectBooted(guest);
  }

  test('an import has no memory', () => expectArrivesWithoutMemory('export % $DIR/%.tar.gz', 'delete %', 'import $DIR/%.tar.gz'));

  test('a copy has no memory', () =>
    expectArrivesWithoutMemory('copy % copy', 'delete %', 'rename copy %', 'config device set % eth0 ipv4.address=$ADDRESS'));

  testUnless(lacks('restic'))('a backup has no memory', () => {
    writeFileSync(join(site.daemon.dir, 'password'), 'a password for the test');
    site.incus(`backup repository create disk ${site.directory('repository', 'outside')} --password-file ${site.daemon.dir}/password`);
    return expectArrivesWithoutMemory('backup create disk %', 'delete %', 'backup restore disk %');
  });

  test.each(['network-lock', 'post-dump'])('it runs on if the daemon is killed at the step %s of a dump', async (step) => {
    const guest = await site.launch('test:app');
    await site.heldAt(step, `stop --stateful ${guest.name}`, () => site.daemon.crash());
    expect(await guest.shell.ask('echo $VALUE')).toBe(guest.value);
    await site.daemon.launch();
    await expectUndisturbed(guest);
    await site.cycle(guest);
  });

  test('a container runs on after a dump only when the state has lost its seal', async () => {
    const guest = await site.launch('test:app');
    const seal = join(site.statePath(guest.name), 'seal');
    await site.heldAt('network-lock', `stop --stateful ${guest.name}`, async () => {
      writeFileSync(seal, '');
      await site.daemon.crash();
    });
    await guest.shell.ask('true');
    expect(existsSync(seal)).toBe(false);
  });

  test.each(['pre-restore', 'post-restore', 'pre-resume', 'post-resume'])(
    'it runs at most once if the daemon is killed at the step %s of a restore',
    async (step) => {
      const guest = await site.launch('test:app');
      const { name } = guest;
      site.incus(`stop --stateful ${name}`);
      await site.heldAt(step, `start ${name}`, async () => {
        await site.daemon.crash();
        await site.daemon.launch();
      });
      if (site.state(name).status === 'Stopped') {
        await expectNoLeftovers(name);
        site.incus(`start ${name}`);
      }
      await site.valueOf(guest.address);
      await eventually(() => running(name, '-ll').length === 1, 'a single server');
      site.incus(`stop --stateful ${name}`);
      await expectNoLeftovers(name);
      site.incus(`start ${name}`);
      expect(site.exec(name, 'echo here')).toBe('here');
    },
  );

  test.each(['revive', 'stand-in'])('it ends cleanly if %s is killed', async (word) => {
    const guest = await restored('system');
    const processes = running(guest.name, word);
    expect(processes).toHaveLength(1);
    for (const one of processes) signalProcess(one, 'SIGKILL');
    await site.untilStopped(guest.name);
    await expectNoLeftovers(guest.name);
    expect(site.ends(guest.name)[0]?.failed).toBe(true);
    site.incus(`start ${guest.name}`);
    await expectBooted(guest);
  });
});
