/** A move with the memory is never worse than a restart: whatever fails or is killed, the container ends up running, and only once. */
import { existsSync, readdirSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import { hasCriu } from '../../tools/criu.mjs';
import { WatchedCluster } from '../fixtures/journeys/watched-cluster.js';
import { type Shell, shownIn } from '../fixtures/journeys/shell.js';
import { CriuHook } from '../fixtures/memory/criu-hook.js';
import { SHELL_FILES, SHELL_PORT } from '../fixtures/memory/memory-site.js';
import { Client } from '../fixtures/memory/memory-stack.js';
import { OciRegistry } from '../fixtures/oci-registry.js';
import { otherThan, type ReplicatedPair, type Server } from '../fixtures/replicated-pair.js';
import { describeIf } from '../fixtures/skip.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(900_000);

const ADDRESS = '10.0.0.100';
/** Not the guest's own port, so the member must know the connection to translate its packets. */
const PORT = 4000;
const PATIENCE_MS = 30_000;
const SIDES = ['source', 'target'] as const;
const TIMED_KILLS = Number(process.env['INCUS_TEST_KILLS'] ?? 4);

let registry: OciRegistry;
let hook: CriuHook;
let cluster: WatchedCluster;
let pair: ReplicatedPair;
let admin: Shell;
let client: Client;
/** What the guest drew when it booted. */
let value: string;
let sides: Record<(typeof SIDES)[number], Server>;

const connect = (): Client => Client.shell(cluster.onLan.split(' '), ADDRESS, PORT);
const move = (): Promise<number> => pair.member('w').incusInBackground(['move', 'app', '--target', sides.target]);
/** The file systems in which the member keeps the states of moving containers. */
const transitsOn = (server: Server): string[] =>
  readdirSync(join(pair.member(server).dir, 'run')).filter((name) => name.startsWith('.transit-'));
const boots = (): number => Number(pair.sh('app', 'wc -l </boots'));

async function ask(script: string): Promise<string> {
  const count = client.lines.length;
  client.send(script);
  while (!client.lines.slice(count).includes('<end>')) await client.next();
  return client.lines.slice(count, -1).join('\n');
}

/** Over a new connection, as soon as the guest answers. */
async function findValue(): Promise<string> {
  let found = '';
  const script = `echo 'echo $VALUE' | ${cluster.onLan} socat -t2 - TCP:${ADDRESS}:${PORT},connect-timeout=2 2>&1 | head -1`;
  await until(() => /^[\da-f-]{36}$/.test((found = admin.ok(script))), PATIENCE_MS, 'the guest', 200);
  return found;
}

async function killAndLaunch(server: Server): Promise<void> {
  await pair.member(server).crash();
  await pair.member(server).launch();
}

/** It runs where its row says, and its memory and its disk fit: it has resumed, or it has booted once more. */
async function expectRunsOnce(bootsBefore: number): Promise<void> {
  const hasResumed = (await findValue()) === value;
  const home = shownIn(admin.ok('incus list app -f csv -c L'), /(m\d)/) as Server;
  await until(() => admin.ok('incus list app -f csv -c s') === 'RUNNING', PATIENCE_MS, 'its status', 200);
  expect([pair.runsOn(home, 'app'), pair.runsOn(otherThan(home), 'app')]).toEqual([true, false]);
  expect(boots()).toBe(bootsBefore + (hasResumed ? 0 : 1));
}

describeIf(process.getuid?.() === 0 && hasCriu(), 'needs root and CRIU')('a container that moves with its memory', () => {
  beforeAll(async () => {
    registry = await OciRegistry.start();
    hook = new CriuHook();
    const main = SHELL_FILES.main.replace('echo booted', 'echo booted >>/boots');
    registry.publish('app', 'latest', { files: { ...SHELL_FILES, main }, config: { Cmd: ['/main'] } });
    cluster = await WatchedCluster.start(13, registry, hook.environment);
    ({ pair } = cluster);
    admin = cluster.shellOn('m1');
    admin.ok(`incus remote add test ${registry.url} --protocol=oci
      incus network create mesh0 --type=mesh ipv4.address=10.176.0.1/24 ipv4.nat=true ipv6.address=none
      incus network forward create mesh0 ${ADDRESS}
      incus network forward port add mesh0 ${ADDRESS} tcp ${PORT - 1},${PORT} 10.176.0.9 ${SHELL_PORT}`);
    // The address must come to a target that is created, and gets the key, after a different member has taken it.
    const holds = (server: Server): boolean => pair.member(server).log.includes('holding a floating address');
    await until(() => holds('m1') || holds('m2'), PATIENCE_MS, 'a holder');
    const home = holds('m1') ? 'm2' : 'm1';
    admin.ok(`incus launch test:app app --target ${home} --network mesh0 -d eth0,ipv4.address=10.176.0.9
      incus config set app migration.stateful=true`);
    await until(() => holds(home), PATIENCE_MS, 'the address to follow');
  });

  beforeEach(async () => {
    value = await findValue();
    sides = { source: cluster.serverOf('app'), target: otherThan(cluster.serverOf('app')) };
    // A daemon's first plan runs its trial of CRIU, which the hook must not hold.
    const plan = ['move', 'app', '--target', sides.target, '--dry-run'];
    await until(() => pair.member('m1').incus(plan, { client: 'ours' }).status === 0, PATIENCE_MS, 'a plan', 500);
    client = connect();
    await ask('true');
  });

  afterEach(async () => {
    client.stop();
    expect([...pair.doubles]).toEqual([]);
    await until(() => SIDES.every((side) => transitsOn(sides[side]).length === 0), PATIENCE_MS, 'the memory of the move to be freed');
  });

  afterAll(async () => {
    await cluster.dispose();
    hook.dispose();
    await registry.stop();
  });

  test('speaks first on the new member, also behind an ACL, and after much data on the way back', async () => {
    admin.ok(`incus network acl create closed
      incus network acl rule add closed ingress action=allow protocol=tcp destination_port=${SHELL_PORT}
      incus network set mesh0 security.acls=closed`);
    for (const target of [sides.target, sides.source]) {
      await ask('yes 123456789 | head -c 5000000 | tr -d "\\n"; echo; rm -f /go');
      client.send('until test -e /go; do sleep 0.1; done; echo pushed');
      admin.ok(`incus move app --target ${target}`);
      const pushed = client.next();
      pair.sh('app', 'touch /go');
      expect(await pushed).toBe('pushed');
      await until(() => client.lines.at(-1) === '<end>', PATIENCE_MS, 'the end of the answer');
    }
    admin.ok('incus network unset mesh0 security.acls');
    expect(await ask('echo $VALUE')).toBe(value);
  });

  test('its memory is on the target before its pause, and its volume gets only a ticket', async () => {
    // Each member has its own mounts.
    const filesOnTarget = (...path: string[]): string[] => {
      const { pid, dir } = pair.member(sides.target);
      return readdirSync(join(`/proc/${pid}/root`, dir, ...path));
    };
    const expectAhead = (): void => expect(filesOnTarget('run', ...transitsOn(sides.target))).toContain('ahead');
    expect(await hook.heldAt('network-lock', move, expectAhead)).toBe(0);
    sides = { source: sides.target, target: sides.source };
    const expectTicket = (): void => expect(filesOnTarget('storage-pools/default/containers/app/state')).toHaveLength(1);
    expect(await hook.heldAt('pre-restore', move, expectTicket)).toBe(0);
    expect(await ask('echo $VALUE')).toBe(value);
  });

  test('resumes on the source if its state does not arrive', async () => {
    const { pid, dir } = pair.member(sides.target);
    const losePages = (): void => truncateSync(join(`/proc/${pid}/root`, dir, 'run', ...transitsOn(sides.target), 'ahead'));
    expect(await hook.heldAt('network-lock', move, losePages)).not.toBe(0);
    expect([cluster.serverOf('app'), await ask('echo $VALUE')]).toEqual([sides.source, value]);
  });

  test('takes a state that is much larger than its memory in its volume', async () => {
    await ask('yes | head -c 120000000 >/large; sleep 4243 </large >/large.out 2>&1 & sleep 1; rm /large; echo $! >/pid');
    expect(await move()).toBe(0);
    expect(await ask('wc -c </proc/$(cat /pid)/fd/0; kill $(cat /pid); echo $VALUE')).toBe(`120000000\n${value}`);
  });

  test.each(['network-lock', 'post-dump', 'pre-restore', 'post-restore'])(
    'keeps its connection on the source if CRIU fails at %s',
    async (step) => {
      hook.failAt(step);
      expect(admin.refused(`incus move app --target ${sides.target}`)).toContain('CRIU failed');
      expect([cluster.serverOf('app'), await ask('echo $VALUE')]).toEqual([sides.source, value]);
    },
  );

  test.each(['post-dump', 'post-restore'])('is restarted by an evacuation if CRIU fails at %s, with a warning', async (step) => {
    hook.failAt(step);
    const onSource = cluster.shellOn(sides.source);
    expect(onSource.ok(`incus cluster evacuate --force ${sides.source}`)).toMatch(
      /"app" (restarts|has started without its memory).*CRIU failed/,
    );
    const booted = await findValue();
    expect([cluster.serverOf('app'), booted === value]).toEqual([sides.target, false]);
    onSource.ok(`incus cluster restore --force ${sides.source}`);
    expect([cluster.serverOf('app'), await findValue()]).toEqual([sides.source, booted]);
  });

  test('a stored export is in the plan of an evacuation', () => {
    admin.ok(`incus query --wait -X POST /1.0/instances/app/backups -d '{"name":"kept"}'`);
    expect(admin.ok(`incus query /1.0/x-plans/evacuation/${sides.source}`)).toContain('its move will fail, because it has exports');
    admin.ok('incus query --wait -X DELETE /1.0/instances/app/backups/kept');
  });

  test('an open session is in the plans', async () => {
    const session = pair.member('m1').incusInBackground(['exec', 'app', '--', 'sleep', '4242']);
    await until(async () => (await ask('pidof sleep')) !== '', PATIENCE_MS, 'the session');
    expect(admin.refused(`incus move app --target ${sides.target} --dry-run`)).toContain('exec session');
    expect(admin.ok(`incus query /1.0/x-plans/evacuation/${sides.source}`)).toMatch(/needs a restart: .*exec session/);
    await ask('killall sleep');
    await session;
  });

  const STEPS = ['network-lock', 'post-dump', 'pre-restore', 'post-restore', 'pre-resume', 'post-resume'];

  test.each(STEPS.flatMap((step) => SIDES.map((side) => [side, step] as const)))(
    'runs once if the %s is killed at %s',
    async (side, step) => {
      const before = boots();
      await hook.heldAt(step, move, () => killAndLaunch(sides[side]));
      await expectRunsOnce(before);
      // The target has the state by then, and needs the source no longer.
      if (side === 'source' && STEPS.indexOf(step) >= STEPS.indexOf('pre-restore')) expect(await findValue()).toBe(value);
    },
  );

  test('runs once if the source dies as soon as the move is committed, without that source', async () => {
    const before = boots();
    const moved = move();
    await until(
      () => existsSync(join(pair.member(sides.target).dir, 'storage-pools/default/containers/app')),
      PATIENCE_MS,
      'the commit',
      1,
    );
    await pair.member(sides.source).crash();
    await findValue();
    await pair.member(sides.source).launch();
    await moved;
    await expectRunsOnce(before);
  });

  /** These kills fall between the dump and the restore, where the last changes are sent and the rows change. */
  const DELAYS = Array.from(
    { length: TIMED_KILLS },
    (_, index) => [SIDES[index % 2] ?? 'source', Math.round((1200 * index) / TIMED_KILLS)] as const,
  );

  test.each(DELAYS)('runs once if the %s is killed %d ms after the dump', async (side, delayMs) => {
    const before = boots();
    let killed = Promise.resolve();
    await hook.heldAt('post-dump', move, () => void (killed = pause(delayMs).then(() => killAndLaunch(sides[side]))));
    await killed;
    await expectRunsOnce(before);
  });
});
