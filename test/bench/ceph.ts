/**
 * The evacuation of containers on Ceph, beside stopping and starting them. Needs root and Debian's Ceph packages.
 * `npm run bench:ceph -- [--rounds N] [--no-write]`
 */
import { parseArgs } from 'node:util';
import { CephMembers } from '../fixtures/ceph-members.js';
import { conditions, writeResult } from './results.js';

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '5' }, 'no-write': { type: 'boolean' } } });
const ROUNDS = Number(values.rounds);
if (!Number.isInteger(ROUNDS) || ROUNDS < 1) throw new Error('--rounds must be a positive integer');
const NAMES = Array.from({ length: 10 }, (_, at) => `c${at}`);
const ALLOWANCE_SECONDS = 2;

const median = (all: readonly number[]): number => all.toSorted((a, b) => a - b)[all.length >> 1] ?? 0;
const cell = (all: readonly number[]): string =>
  `${median(all).toFixed(1)} s (${Math.min(...all).toFixed(1)} to ${Math.max(...all).toFixed(1)})`;

const cluster = await CephMembers.start(2, { recordsCalls: false });

/** @param member Where all containers must run afterwards. */
function secondsOf(commands: readonly string[], member: string): number {
  const startedMs = performance.now();
  for (const words of commands) cluster.incus(words);
  const seconds = (performance.now() - startedMs) / 1000;
  const found = cluster.incus('list --format csv --columns nsL');
  if (found !== NAMES.map((name) => `${name},RUNNING,${member}`).join('\n'))
    throw new Error(`Not all containers run on ${member}:\n${found}`);
  console.error(`${commands.join(', ')}: ${seconds.toFixed(1)} s`);
  return seconds;
}

try {
  for (const name of NAMES) cluster.incus(`launch busybox ${name} --target m0`);
  const rounds = Array.from({ length: ROUNDS }, (_, round) => {
    const [from, to] = [`m${round % 2}`, `m${(round + 1) % 2}`];
    const restart = secondsOf([`stop ${NAMES.join(' ')} --timeout 30`, `start ${NAMES.join(' ')}`], from);
    const evacuation = secondsOf([`cluster evacuate ${from} --force`], to);
    cluster.incus(`query --wait --request POST /1.0/cluster/members/${from}/state --data`, '{"action":"restore","mode":"skip"}');
    return { restart, evacuation };
  });
  const text = `## Evacuation on Ceph

Written by \`npm run bench:ceph\`: medians of ${ROUNDS} rounds, with the range in brackets. ${conditions()}
Two members and a Ceph cluster with one OSD in memory share these cores. A QEMU process and a loop device for each volume stand in for the
kernel's RBD driver. Each round stops ${NAMES.length} BusyBox containers with one \`incus stop\` and starts them with one \`incus start\`, which work on
all of them at once and leave the volumes mounted. Then it evacuates their member. The shutdown is clean in both cases.

| What | Time | Target |
|---|---|---|
| stop and start | ${cell(rounds.map(({ restart }) => restart))} | |
| evacuate, until all run on the other member | ${cell(rounds.map(({ evacuation }) => evacuation))} | |
| difference within a round | ${cell(rounds.map(({ evacuation, restart }) => evacuation - restart))} | ≤ ${ALLOWANCE_SECONDS} s |`;
  console.log(text);
  if (values['no-write'] !== true) writeResult('ceph', text);
} finally {
  cluster.member(0).daemon.incus(['stop', '--all', '--force']);
  await cluster.dispose();
}
