/**
 * For each published Compose file: a marker in each writable mount comes back, or the server had named the mount.
 * `fixtures/corpus/files.ts` says how to name the files. `-t` chooses phases.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { messageOf } from '@incus/base/fault.js';
import type { Stack } from '@incus/api/server/stack.js';
import type { InstanceReplication } from '@incus/api/instances/replication.js';
import { ask, CorpusStack, type WritableMount } from '../fixtures/corpus-stack.js';
import { TestDaemon } from '../fixtures/daemon.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { powerOff } from '../fixtures/fence.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { describeIf } from '../fixtures/skip.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';
import { quickRepository } from '../fixtures/restic-repository.js';
import { CORPORA, filesOf } from '../fixtures/corpus/files.js';

jest.setTimeout(3_600_000);

const STACKS_PER_CLUSTER = 20;

const FILES = CORPORA.flatMap(filesOf);

let image: string;
let top: string;
const servers: TestDaemon[] = [];
const results: { file: string; phase: string; verdict: string }[] = [];

const ok = (daemon: TestDaemon, line: string): string => daemon.ok(line.split(' '), { client: 'ours' });
const failuresOf = (phase: string): unknown[] => results.filter((one) => one.phase === phase && /^(LOST|FAILED)/.test(one.verdict));
const failed = (error: unknown): string => `FAILED: ${messageOf(error)}`;

function report(file: string, phase: string, verdict: string): void {
  results.push({ file, phase, verdict });
  process.stdout.write(`${phase} ${basename(file)}: ${verdict.replace(/\s+/g, ' ').slice(0, 300)}\n`);
}

/** @param said What the server had said beforehand. */
function verdictOf(lost: readonly WritableMount[], said: readonly string[]): string {
  const words = said.flatMap((text) => text.split(/\.?(?:[\s,;:"]+|$)/));
  const names = [...new Set(lost.map(({ name }) => name))];
  const silent = names.filter((name) => !words.includes(name));
  if (silent.length > 0) return `LOST: ${silent.join(', ')}`;
  return names.length === 0 ? 'whole' : `named: ${names.join(', ')}`;
}

function addPool(daemon: TestDaemon): void {
  ok(daemon, 'storage create default dir');
  ok(daemon, 'profile device add default root disk path=/ pool=default');
}

async function startServer({ isEmpty = false } = {}): Promise<TestDaemon> {
  const daemon = await TestDaemon.start({ name: 'stack-data', flags: ['--fake'] });
  servers.push(daemon);
  addPool(daemon);
  if (!isEmpty) ok(daemon, `image import ${image} --alias base`);
  return daemon;
}

/** @returns Undefined for a file that is refused or fails, which it reports */
async function deploy(file: string, phase: string, daemon: TestDaemon, member = ''): Promise<CorpusStack | undefined> {
  const stack = new CorpusStack(file, join(top, phase, `s${FILES.indexOf(file)}`));
  let isAccepted = false;
  try {
    await stack.load(daemon, member);
    isAccepted = true;
    await stack.apply(daemon, '1');
    await stack.mark(daemon, 'before');
    return stack;
  } catch (error) {
    report(file, phase, isAccepted ? failed(error) : `refused: ${messageOf(error)}`);
    return undefined;
  }
}

async function rollBack(stack: CorpusStack, server: TestDaemon): Promise<string> {
  const said = (await stack.plan(server, '2')).notes.map(({ message }) => message).filter((text) => /does not/.test(text));
  await stack.apply(server, '2');
  await stack.mark(server, 'after');
  await ask(server, 'POST', `/1.0/x-stacks/${stack.name}`, { action: 'rollback' });
  return verdictOf(await stack.withoutMarker(server, 'before'), said);
}

async function restore(stack: CorpusStack, server: TestDaemon, empty: TestDaemon): Promise<string> {
  const { status, stderr } = await server.run(['backup', 'create', 'offsite', '--stack', stack.name]);
  const said = status === 0 ? [] : [stderr];
  await stack.remove(server);
  ok(empty, `backup restore offsite --stack ${stack.name} --start`);
  return verdictOf(await stack.withoutMarker(empty, 'before'), said);
}

/** @returns Why it would not fail over. Nothing if it would */
async function replicate(stack: CorpusStack, home: TestDaemon): Promise<string[]> {
  const config = { 'replication.members': 'm1,m2', 'replication.interval': '1h' };
  for (const name of stack.instances) await ask(home, 'PATCH', `/1.0/instances/${name}`, { config });
  const areCopied = async (): Promise<boolean> => {
    const all = await ask<InstanceReplication[]>(home, 'GET', '/1.0/x-replication');
    const copies = all.filter(({ name }) => stack.instances.includes(name)).flatMap((one) => one.copies);
    return copies.every(({ status }) => status === 'current') && new Set(copies.map(({ taken_at }) => taken_at)).size === 1;
  };
  await until(areCopied, 30_000, 'copies of one instant', SLOW_POLL_MS);
  // A member gets its lease some time after healing is turned on.
  const hasLease = async (): Promise<boolean> => (await stack.protection(home)).every(({ failover }) => failover.x_code !== 'no-lease');
  await until(hasLease, 30_000, 'the lease of m1', SLOW_POLL_MS);
  // The members share one file system, so m2 would have the paths of m1.
  stack.loseHostPaths();
  return (await stack.protection(home)).flatMap(({ failover }) => (failover.status === 'automatic' ? [] : [failover.reason]));
}

async function judgeFailover(stack: CorpusStack, other: TestDaemon, obstacles: readonly string[]): Promise<string> {
  const moved = async (): Promise<number> => {
    const { services } = await ask<Stack>(other, 'GET', `/1.0/x-stacks/${stack.name}`);
    return services.filter(({ location, status }) => location === 'm2' && status === 'Running').length;
  };
  if (obstacles.length > 0) return `${(await moved()) === 0 ? 'named' : 'FAILED: it has moved despite'}: ${obstacles[0]}`;
  await until(async () => (await moved()) === stack.instances.length, 60_000, 'all services to run on m2', SLOW_POLL_MS);
  return verdictOf(await stack.withoutMarker(other, 'before'), []);
}

async function failOver(files: readonly string[], cluster: FakeCluster): Promise<void> {
  const home = cluster.member(1);
  addPool(home);
  cluster.importImage('base');
  ok(home, 'config set cluster.offline_threshold=20 cluster.healing_threshold=20');
  const deployed: { file: string; stack: CorpusStack; obstacles: string[] }[] = [];
  for (const file of files) {
    const stack = await deploy(file, 'failover', home, 'm1');
    try {
      if (stack !== undefined) deployed.push({ file, stack, obstacles: await replicate(stack, home) });
    } catch (error) {
      report(file, 'failover', failed(error));
    }
  }
  await powerOff(home);
  // The blocked ones last, when healing has had its turn.
  for (const { file, stack, obstacles } of deployed.sort((a, b) => a.obstacles.length - b.obstacles.length))
    report(file, 'failover', await judgeFailover(stack, cluster.member(2), obstacles).catch(failed));
}

function printCount(corpus: string): void {
  const verdicts = filesOf(corpus).map((file) => results.filter((one) => one.file === file).map(({ verdict }) => verdict));
  const accepted = verdicts.filter((all) => all.some((verdict) => !verdict.startsWith('refused')));
  const whole = accepted.filter((all) => all.every((verdict) => verdict === 'whole'));
  process.stdout.write(`${basename(corpus)}: ${whole.length} of ${accepted.length} accepted files came back whole\n`);
}

describeIf(FILES.length > 0, 'needs Compose files in INCUS_TEST_CORPUS')('published Compose files', () => {
  beforeAll(async () => {
    top = mkdtempSync(join(tmpdir(), 'incus-ts-corpus-'));
    image = (await busyboxImage(join(top, 'image'))).metadataPath;
  });

  afterEach(async () => {
    for (const server of servers.splice(0)) await server.discard();
  });

  afterAll(() => {
    CORPORA.forEach(printCount);
    rmSync(top, { recursive: true });
  });

  test('rollback', async () => {
    const server = await startServer();
    for (const file of FILES) {
      const stack = await deploy(file, 'rollback', server);
      if (stack === undefined) continue;
      report(file, 'rollback', await rollBack(stack, server).catch(failed));
      await stack.remove(server);
    }
    expect(failuresOf('rollback')).toEqual([]);
  });

  test('restore', async () => {
    const server = await startServer();
    const empty = await startServer({ isEmpty: true });
    writeFileSync(join(top, 'password'), 'secret');
    await quickRepository(join(top, 'repository'), 'secret');
    for (const one of servers) ok(one, `backup repository create offsite ${top}/repository --password-file ${top}/password`);
    for (const file of FILES) {
      const stack = await deploy(file, 'restore', server);
      if (stack === undefined) continue;
      report(file, 'restore', await restore(stack, server, empty).catch(failed));
      for (const one of servers) await stack.remove(one);
    }
    expect(failuresOf('restore')).toEqual([]);
  });

  test('failover', async () => {
    for (let first = 0; first < FILES.length; first += STACKS_PER_CLUSTER) {
      const cluster = await FakeCluster.start('stack-data', 3);
      try {
        await failOver(FILES.slice(first, first + STACKS_PER_CLUSTER), cluster);
      } finally {
        for (const index of [1, 2, 3]) await powerOff(cluster.member(index));
        await cluster.dispose();
      }
    }
    expect(failuresOf('failover')).toEqual([]);
  });
});
