/** A restored container is as confined as a started one: each guest is stopped with its memory and resumed before its attempts. */
import { beforeAll, expect, test } from '@jest/globals';
import { hasCriu } from '../../tools/criu.mjs';
import { describeIf } from '../fixtures/skip.js';
import { judge } from '../confinement/judge.js';
import { playLocally } from '../confinement/local.js';
import { hostHas } from '../confinement/needs.js';
import { chosen } from '../confinement/play.js';
import type { Results, Row, Trial } from '../confinement/row.js';
import { COMPOSE } from '../confinement/rows/compose.js';
import { LINKS } from '../confinement/rows/links.js';
import { CONTAINER_TRIALS } from '../confinement/table.js';

/** The daemon refuses to save or to restore the guests of these rows. They get guests of their own, so that the other rows run. */
const UNSAVED: readonly (readonly [rows: RegExp, reason: string])[] = [
  [/^(disk|size)\/tmpfs-overlay\//, 'is an overlay'],
  [/^disk\/(auto-shifted-)?submount\/|^cover\/by-a-mount-of-the-host\//, 'the host has mounts below its disk'],
  [/^propagation\/[\w-]+\/r?(slave|shared|unbindable)\//, 'has the propagation'],
  [/^propagation\/.*\/unmount\//, 'the host has mounts below its disk'],
  [/^device\/mode\/|^limit\/block-device-/, 'belongs to the host'],
  [/^guest-api\/off\/changed$|^kept\/(removed|detached)$/, "doesn't have a proper root mount"],
  [/^kept\/made-read-only$/, "Can't bind remount"],
  [/^cover\/former-mount$/, 'it has mounted something over'],
  [/^privilege\/intercepted-mknod$/, 'intercepts system calls'],
  [/-with-\d+-groups$/, 'The bfd buffer is too small'],
  [/^seccomp\/filtered-daemon$/, 'fails a trial on this host'],
];

const groupOf = ({ id }: Row): (typeof UNSAVED)[number] | undefined => UNSAVED.find(([rows]) => rows.test(id));

/** The rows of `LINKS` are about starts. `COMPOSE` only translates a file into keys that have their own rows. */
const TRIALS = CONTAINER_TRIALS.filter((trial) => trial !== LINKS && trial !== COMPOSE);

const partsOf = (group: ReturnType<typeof groupOf>): Trial[] =>
  TRIALS.map((trial) => ({ ...trial, rows: trial.rows.filter((row) => groupOf(row) === group) })).filter(({ rows }) => rows.length > 0);

const SAVED = partsOf(undefined);
const REFUSED = UNSAVED.flatMap(partsOf);
const rowsOf = (trials: readonly Trial[]): Row[] =>
  chosen(trials)
    .flatMap(({ rows }) => rows)
    .filter(({ needs }) => needs === undefined || hostHas(needs));

const title = `${rowsOf(SAVED).length} rows run in restored containers`;

describeIf(process.getuid?.() === 0 && hasCriu(), 'needs root and CRIU')(title, () => {
  let results: Results;

  beforeAll(async () => {
    results = await playLocally([...SAVED, ...REFUSED], { flavour: 'ours', resumes: true });
  }, 1_800_000);

  judge(SAVED, () => results, hostHas);

  test(`${rowsOf(REFUSED).length} more rows are skipped, because their guests cannot be saved`, () => {
    const isNamed = (row: Row): boolean => results[row.id]?.detail?.includes(groupOf(row)?.[1] ?? '') === true;
    const others = rowsOf(REFUSED).filter((row) => !['skipped', 'void'].includes(results[row.id]?.outcome ?? '') || !isNamed(row));
    expect(others.map(({ id }) => `${id} is ${results[id]?.outcome}: ${results[id]?.detail}`)).toEqual([]);
  });
});
