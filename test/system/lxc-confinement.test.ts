/** Commands are confined as their container was at its start, whatever its first process does afterwards. */
import { spawnSync } from 'node:child_process';
import { afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { copyFileSync, existsSync, mkdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { closeProcessBroker, openProcessBroker } from '@incus/drivers/host/helpers/brokers.js';
import { MemberLease } from '@incus/drivers/instance/lease/member-lease.js';
import type { ContainerSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import {
  bed,
  events,
  groupsNamed,
  hostCommand,
  monitorOf,
  newDriver,
  run,
  SIDECAR,
  specOf,
  start,
  stopOf,
  until,
  useBed,
  when,
} from '../fixtures/lxc-bed.js';
import { describeIf, testIf } from '../fixtures/skip.js';

jest.setTimeout(60_000);

const DENIED = { 'security.syscalls.deny': 'sethostname errno 13' };
const REFUSED = 'hostname: sethostname: Permission denied';

/** @param change What the first process does to itself: see `confinement-probe.c`. */
async function launch(name: string, changes: Partial<ContainerSpec>, change?: string) {
  const spec = specOf(name, changes);
  const inside = (path: string): string => join(spec.rootfsPath, path);
  copyFileSync(join(bed.base, 'probe'), inside('bin/probe'));
  if (change !== undefined) {
    rmSync(inside('sbin/init'));
    writeFileSync(inside('sbin/init'), `#!/bin/sh\nexec /bin/probe ${change}\n`, { mode: 0o755 });
  }
  const handle = await start(spec);
  if (change !== undefined) await until('the change of process 1', () => existsSync(inside('ready')));
  const sh = async (script: string): Promise<string> => (await run(spec, handle, `exec 2>&1; ${script}`)).stdout;
  return { spec, handle, sh, runFile: (file: string) => join(bed.base, 'run', spec.key, file) };
}

async function restartDriver(): Promise<void> {
  await bed.driver.close();
  bed.driver = newDriver();
  await bed.driver.open(events);
}

let brokers = 0;

/** @param denied From now on, programs start under a filter that denies this, and with a key in their session keyring. */
async function restartBroker(denied?: 'nothing' | 'ptrace' | 'core'): Promise<void> {
  const wrapper = join(bed.base, `broker-${++brokers}`);
  writeFileSync(wrapper, `#!/bin/sh\nexec ${bed.base}/probe daemon ${denied} ${SIDECAR} "$@"\n`, { mode: 0o755 });
  await bed.driver.close();
  closeProcessBroker();
  await openProcessBroker(denied === undefined ? SIDECAR : wrapper, `${wrapper}.socket`);
  bed.driver = newDriver();
  await bed.driver.open(events);
}

/** Gives a container an init that runs the script once. @returns Waits for its output. */
function runAtBoot(name: string, script: string): () => Promise<string> {
  const { rootfsPath } = specOf(name);
  writeFileSync(join(rootfsPath, 'etc/inittab'), `::sysinit:/bin/sh -c '${script} >/new 2>&1; mv /new /said'\n`);
  const said = join(rootfsPath, 'said');
  return () => until('the output of init', () => existsSync(said) && readFileSync(said, 'utf8').trim());
}

/** Its path on the host is longer than PATH_MAX. */
const FREEZE_DEEP_CGROUP = `mkdir /f; mount -t cgroup -o freezer none /f; cd /f; name=$(printf %0200d 0)
  for i in $(seq 40); do mkdir $name; cd -P $name 2>/dev/null; done
  sleep 999 >/dev/null 2>&1 & echo $! >cgroup.procs; echo FROZEN >freezer.state
  until grep -q FROZEN freezer.state; do :; done; echo frozen`;

const hasCoreScheduling =
  spawnSync('sh', ['-c', 'grep -q 1 /sys/devices/system/cpu/smt/active && grep -q " sched_core_share_pid$" /proc/kallsyms']).status === 0;

when('the confinement of containers', () => {
  useBed();
  beforeAll(() => {
    const source = join(import.meta.dirname, '../fixtures/confinement-probe.c');
    hostCommand(process.env['CC'] ?? 'cc', '-static', '-pthread', '-o', join(bed.base, 'probe'), source);
  });

  describe('after process 1 has changed itself', () => {
    test.each(['groups', 'traced'])('commands run under the filter: %s', async (change) => {
      const { sh } = await launch(change, { config: DENIED }, change);
      expect(await sh('hostname changed')).toBe(REFUSED);
    });

    test('commands have the capabilities of the start', async () => {
      const { sh } = await launch('modest', { config: { 'raw.lxc': 'lxc.cap.drop = dac_override' } }, 'modest');
      expect(await sh('grep -E "CapBnd|NoNewPrivs" /proc/self/status')).toMatch(/^CapBnd:\t\w+d\nNoNewPrivs:\t0$/);
    });

    test('commands join the cgroups of the start, also if those of process 1 have odd names', async () => {
      const { spec, handle, sh } = await launch('moved', {});
      const before = await sh('cat /proc/self/cgroup');
      const groups = groupsNamed(spec.key).filter((group) => group.includes('payload') && !group.includes('cpuset'));
      for (const odd of groups.map((group) => join(group, 'a\rb'))) {
        mkdirSync(odd);
        writeFileSync(join(odd, 'cgroup.procs'), String(handle.pid));
      }
      await restartDriver();
      expect(await sh('cat /proc/self/cgroup')).toBe(before);
    });

    test('a forced stop ends a container whose first thread has ended', async () => {
      const { spec, handle } = await launch('thread', {}, 'thread');
      await until('the end of the thread', () => /^State:\tZ/m.test(readFileSync(`/proc/${handle.pid}/status`, 'utf8')));
      await bed.driver.kill(spec);
      expect(await stopOf(spec)).toBe('stop');
    });

    test('a new supervisor of intercepted calls does not trust a nested user namespace', async () => {
      const { handle, runFile } = await launch('users', { config: { 'security.syscalls.intercept.mknod': 'true' } }, 'users');
      const supervisor = (): number => Number.parseInt(readFileSync(runFile('intercept.pid'), 'utf8'), 10);
      const first = supervisor();
      process.kill(first, 'SIGKILL');
      await until('a new supervisor', () => supervisor() > 0 && supervisor() !== first);
      const descriptors = `/proc/${supervisor()}/fd`;
      const trusted = hostCommand('find', descriptors, '-lname', 'user:*', '-printf', '%l');
      expect(trusted).toMatch(/^user:/);
      expect(trusted).not.toBe(readlinkSync(`/proc/${handle.pid}/ns/user`));
    });
  });

  describe('under a daemon that has a filter and a session keyring', () => {
    afterEach(() => restartBroker());

    test('init and commands get the filter that the user asks for', async () => {
      await restartBroker('nothing');
      const ofInit = runAtBoot('asked', 'hostname changed');
      const { sh } = await launch('asked', { config: DENIED });
      expect([await ofInit(), await sh('hostname changed')]).toEqual([REFUSED, REFUSED]);
    });

    test('without ptrace, such a container is refused, and a plain one runs', async () => {
      await restartBroker('ptrace');
      await expect(launch('refused', { config: DENIED })).rejects.toThrow('The seccomp filter of the instance needs ptrace');
      expect(await (await launch('plain', {})).sh('echo runs')).toBe('runs');
    });

    test('init and each command have a keyring of their own, also when root has used up its quota', async () => {
      await restartBroker('nothing');
      // The quota belongs to a user of the host, so other tests must not have this one.
      const idmap = [{ kind: 'both', containerId: 0, hostId: 900_000_000 + process.pid, count: 65_536 }] as const;
      expect(await (await launch('hoarder', { idmap })).sh('probe hoard')).toMatch(/quota/i);
      const ofInit = runAtBoot('keys', 'probe keyring');
      const { sh } = await launch('keys', { idmap });
      const keyrings = [await ofInit(), await sh('probe keyring'), await sh('probe keyring')];
      expect(new Set(keyrings).size).toBe(3);
      for (const keyring of keyrings) expect(keyring).toMatch(/^\d+ own$/);
    });

    test('neither a container nor a command runs if its core scheduling group is refused', async () => {
      const { sh } = await launch('earlier', {});
      await restartBroker('core');
      await expect(sh('true')).rejects.toThrow('join core scheduling group');
      await expect(launch('later', {})).rejects.toThrow('Failed to run: lxc-start');
    });
  });

  testIf(hasCoreScheduling, 'needs SMT and core scheduling')('each container has a core scheduling group, with its commands', async () => {
    const groupsOf = async (name: string): Promise<string> => (await launch(name, {})).sh('(probe core 1; probe core 0) | uniq');
    const [one, two] = [await groupsOf('core-1'), await groupsOf('core-2')];
    expect([one, two]).toEqual([expect.stringMatching(/^[0-9a-f]{2,}$/), expect.not.stringContaining(one)]);
  });

  describeIf(existsSync('/sys/fs/cgroup/freezer/tasks'), 'needs cgroup 1')('a container that has frozen a cgroup of its own', () => {
    const launchFrozen = async (name: string, changes: Partial<ContainerSpec> = {}) => {
      const launched = await launch(name, changes);
      expect(await launched.sh(FREEZE_DEEP_CGROUP)).toBe('frozen');
      return launched;
    };

    test('ends with a forced stop', async () => {
      const { spec } = await launchFrozen('stopped');
      await bed.driver.kill(spec);
      expect([await stopOf(spec), groupsNamed(spec.key)]).toEqual(['stop', []]);
    });

    test('ends with its monitor', async () => {
      const { spec, handle } = await launchFrozen('orphaned');
      process.kill(monitorOf(handle.pid), 'SIGKILL');
      expect(await stopOf(spec)).toBe('stop');
      // The daemon leaves cgroups whose paths are too long. Only empty ones can be removed.
      for (const group of groupsNamed(spec.key)) hostCommand('find', group, '-depth', '-type', 'd', '-delete');
    });

    test('is killed by the fence', async () => {
      const lease = new MemberLease(join(bed.base, 'run'), SIDECAR);
      try {
        lease.extend(process.hrtime.bigint() + 60_000_000_000n, 'e1');
        await lease.guard();
        const { spec } = await launchFrozen('fenced', { leaseEpoch: 'e1' });
        lease.extend(process.hrtime.bigint(), 'e1');
        expect(await stopOf(spec)).toBe('fenced');
      } finally {
        lease.end();
      }
    });
  });

  describe('a container without a record, as release 0.4.0 starts it,', () => {
    const launchWithoutRecord = async (name: string, changes: Partial<ContainerSpec> = {}) => {
      const launched = await launch(name, changes);
      for (const file of ['confinement', 'confinement.limits']) rmSync(launched.runFile(file));
      return launched;
    };

    test('keeps running, and refuses commands and file transfers until its restart', async () => {
      await launch('recorded', { id: 8 });
      const { spec, handle, sh } = await launchWithoutRecord('released', { id: 7 });
      await restartDriver();
      await bed.driver.recover(specOf('recorded', { id: 8 }));
      expect(await bed.driver.recover(spec)).toEqual(handle);
      expect(bed.driver.withoutConfinementRecord?.()).toEqual([7]);
      const refusal = /Container "\S*released" accepts no commands .* Restart it/;
      await expect(sh('touch /ran')).rejects.toThrow(refusal);
      await expect(bed.driver.openFiles(spec, handle)).rejects.toThrow(refusal);
      expect(existsSync(join(spec.rootfsPath, 'ran'))).toBe(false);
      await bed.driver.freeze(spec);
      await bed.driver.unfreeze(spec);
      await bed.driver.kill(spec);
      expect(await stopOf(spec)).toBe('stop');
      await bed.driver.release(spec);
      expect((await run(spec, await start(spec), 'echo works')).stdout).toBe('works');
      expect(bed.driver.withoutConfinementRecord?.()).toEqual([]);
    });

    test('is refused by the sidecar too', async () => {
      const { spec, handle, sh } = await launchWithoutRecord('unknown');
      await expect(sh('touch /ran')).rejects.toThrow('read confinement of the instance');
      const files = await bed.driver.openFiles(spec, handle);
      const sftpGreeting = Buffer.from([0, 0, 0, 5, 1, 0, 0, 0, 3]);
      files.write(sftpGreeting);
      // The connection may end with a reset.
      expect(await files.toArray().catch(() => [])).toEqual([]);
      expect(existsSync(join(spec.rootfsPath, 'ran'))).toBe(false);
    });

    test('is killed by the fence', async () => {
      const lease = new MemberLease(join(bed.base, 'run'), SIDECAR);
      try {
        lease.extend(process.hrtime.bigint() + 60_000_000_000n, 'e1');
        await lease.guard();
        const { spec } = await launchWithoutRecord('leased', { leaseEpoch: 'e1' });
        lease.extend(process.hrtime.bigint(), 'e1');
        expect(await stopOf(spec)).toBe('fenced');
      } finally {
        lease.end();
      }
    });
  });

  test('no command runs if the record is damaged', async () => {
    const { sh, runFile } = await launch('damaged', {});
    writeFileSync(runFile('confinement'), `${readFileSync(runFile('confinement'), 'utf8').split('\n')[0]}\n`);
    await expect(sh('true')).rejects.toThrow('read confinement of the instance');
  });

  test('an application does not run if a filter keeps its init from dropping capabilities', async () => {
    const application = { command: ['touch', '/ran'], cwd: '/', uid: 0, gid: 0, groups: [], stopSignal: '', capabilities: ['chown'] };
    const init = { environment: { PATH: '/bin:/usr/bin' }, application };
    const readBoundingSet = 23;
    const spec = specOf('unable', { init, config: { 'security.syscalls.deny': `prctl errno 1 [0,${readBoundingSet},SCMP_CMP_EQ]` } });
    // Its end may come before the start has returned.
    await Promise.allSettled([start(spec)]);
    await until('its end', async () => (await bed.driver.recover(spec)) === undefined);
    expect((await bed.driver.consoleLog(spec)).toString()).toContain('Cannot drop capabilities');
    expect(existsSync(join(spec.rootfsPath, 'ran'))).toBe(false);
  });
});
