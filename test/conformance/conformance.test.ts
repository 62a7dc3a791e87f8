import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { testIf } from '../fixtures/skip.js';
import { stockDaemon70 } from '../fixtures/stock-daemon-70.js';
import { compareTopic, type Difference, describeDifference, isOfTheMachine, judge } from './compare.js';
import { KNOWN_DIFFERENCES } from './known-differences.js';
import type { Observation } from './play.js';
import { playTopic } from './play.js';
import { Run } from './run.js';
import { TOPICS } from './topics.js';

/**
 * Compares the answers of our daemon with those of stock Incus 7.0.2: with the recorded ones, or with those of the daemon in
 * `INCUS_STOCK_DAEMON_70`. `INCUS_CONFORMANCE_RECORD=1` records them again. `INCUS_CONFORMANCE_TOPICS` picks topics,
 * `INCUS_CONFORMANCE_REPORT` names a file for all differences, known ones included.
 */

jest.setTimeout(180_000);

const RECORDED = join(import.meta.dirname, 'recorded');
const recording = process.env['INCUS_CONFORMANCE_RECORD'] === '1';
const report = process.env['INCUS_CONFORMANCE_REPORT'];
const wanted = process.env['INCUS_CONFORMANCE_TOPICS']?.split(',');

const ALL = TOPICS.map(({ name }) => name);
const isRoot = process.getuid?.() === 0;
const chosen = TOPICS.filter((topic) => wanted === undefined || wanted.includes(topic.name));
const hasStock = isRoot && stockDaemon70() !== undefined;

const recordOf = (topic: string): string => join(RECORDED, `${topic}.json`);

function recorded(topic: string): Observation[] {
  if (!existsSync(recordOf(topic)))
    throw new Error(`no answers are recorded for ${topic}: run with INCUS_STOCK_DAEMON_70 and INCUS_CONFORMANCE_RECORD=1`);
  return JSON.parse(readFileSync(recordOf(topic), 'utf8')) as Observation[];
}

/** A line for each exchange, so that a new recording shows what changed. */
function record(topic: string, observations: readonly Observation[]): void {
  mkdirSync(RECORDED, { recursive: true });
  writeFileSync(recordOf(topic), `[\n${observations.map((observation) => JSON.stringify(observation)).join(',\n')}\n]\n`);
}

describe(`our daemon beside ${hasStock ? 'a stock 7.0.2' : 'the recorded answers of 7.0.2'}`, () => {
  let run: Run;
  const differences: Difference[] = [];
  const played: string[] = [];

  beforeAll(async () => {
    run = await Run.start({ stock: hasStock });
  });
  afterAll(async () => {
    await run.dispose();
    if (report !== undefined) writeFileSync(report, `${differences.map(describeDifference).join('\n')}\n`);
  });

  for (const topic of chosen)
    testIf(topic.needs !== 'host' || isRoot, 'needs root')(topic.name, async () => {
      const { name } = topic;
      const playing = playTopic(topic, run.ours);
      // LXC knows control groups by the container's name alone: of two daemons that start and end the same one at once, one fails.
      if (topic.needs === 'host') await playing;
      const [ours, stock] = await Promise.all([playing, run.stock === undefined ? recorded(name) : playTopic(topic, run.stock)]);
      if (recording && run.stock !== undefined) record(name, stock);
      const all = compareTopic(name, ours, stock);
      // The recording is of a different host. Such differences are no findings, but they show that a known one still exists.
      const found = all.filter((difference) => run.stock !== undefined || !isOfTheMachine(difference));
      differences.push(...all);
      played.push(name);
      const { unknown } = judge(found, KNOWN_DIFFERENCES, [name], ALL);
      expect(unknown.map(describeDifference).join('\n')).toBe('');
    });

  test('every known difference still exists', () => {
    const { stale } = judge(differences, KNOWN_DIFFERENCES, played, ALL);
    expect(stale.map(({ exchange, at }) => `${exchange} at ${at}`)).toEqual([]);
  });
});
