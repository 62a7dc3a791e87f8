/** Compares the table with the keys, the recording and the manual. It starts no guest. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { ROOT } from '../harness/root.js';
import { DISK_OPTIONS, NIC_OPTIONS, NODE_OPTIONS, OTHER_OPTIONS } from './device-options.js';
import { INSTANCE_KEYS } from './instance-keys.js';
import { KNOWN_FAILURES, KNOWN_REFUSALS } from './known.js';
import { readRecording } from './recording.js';
import { ALL_ROWS } from './table.js';

const IDS = ALL_ROWS.map(({ id }) => id);
const KNOWN = [...KNOWN_FAILURES.map(({ rows }) => rows), ...KNOWN_REFUSALS];

test('each row has an ID of its own', () => {
  expect(IDS.filter((id, at) => IDS.indexOf(id) !== at)).toEqual([]);
});

test('the rows that keys and options name exist', () => {
  const coverages = [INSTANCE_KEYS, DISK_OPTIONS, NIC_OPTIONS, NODE_OPTIONS, OTHER_OPTIONS].flatMap((table) => Object.values(table));
  const beginnings = coverages.flatMap((coverage) => (typeof coverage === 'object' && 'rows' in coverage ? coverage.rows : []));
  expect(beginnings.filter((beginning) => !IDS.some((id) => id.startsWith(beginning)))).toEqual([]);
});

test('the rows have not changed since "node test/confinement/record.mjs"', () => {
  expect(Object.keys(readRecording().outcomes)).toEqual(IDS);
});

test('each known failure and refusal has rows, and none of them holds under stock Incus', () => {
  const { outcomes } = readRecording();
  expect(KNOWN.filter((rows) => !IDS.some((id) => rows.test(id)))).toEqual([]);
  expect(IDS.filter((id) => outcomes[id] === 'held' && KNOWN.some((rows) => rows.test(id)))).toEqual([]);
});

test('the security page names each known failure', () => {
  const page = readFileSync(join(ROOT, 'docs/access/security.md'), 'utf8');
  const [, section = ''] = /^### What a guest can still do\n(.*?)(?=^#|$(?!\n))/ms.exec(page) ?? [];
  expect(KNOWN_FAILURES.map(({ sentence }) => sentence).filter((sentence) => !section.includes(sentence))).toEqual([]);
});
