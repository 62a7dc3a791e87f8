import { cp, mkdir, open, readdir, readFile, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import type { LogIndex, LogPosition, Membership } from '../../raft/types.js';
import { checkSnapshots } from '../snapshots/check-snapshots.js';
import { isMissing, removeIfThere, syncFolder } from './files.js';
import { noLog, withFolder } from './inspect.js';
import type { Identity } from './identity.js';
import { decodeFrame, MAGIC, seedOf } from './records.js';
import { listSegments, type LogContents, readSegments, segmentName } from './recovery.js';
import { SegmentedLog } from './segmented-log.js';

export interface RepairPlan {
  readonly damage: string;
  /**
   * - `cut`: the log ends before the damage.
   * - `begin-at-replica`: the replica contains more than the log before the damage, so a new log begins after it.
   * - `begin-at-snapshot`: nothing of the log can be read; a new one begins after the newest snapshot.
   */
  readonly kind: 'cut' | 'begin-at-replica' | 'begin-at-snapshot';
  /** The last index that the repair keeps. */
  readonly keeps: LogIndex;
  /** How many later entries are known to be lost. The unreadable part may have held more. */
  readonly lost: number;
}

/**
 * Repairs the log of a cluster's only voter, which cannot get the lost entries from other members. The damaged directory is kept as
 * `log.damaged`. Returns undefined if the log is intact.
 *
 * @param recordedIndex The last index in the replica, if that is readable. Entries up to it are not lost.
 * @param isDryRun Returns the plan without changing the log.
 * @throws Fault `precondition`: the cluster has other voters, which send this member a new log; or the daemon is running.
 */
export function repair(
  folder: string,
  { recordedIndex, isDryRun }: { readonly recordedIndex: LogIndex | undefined; readonly isDryRun: boolean },
): Promise<RepairPlan | undefined> {
  return withFolder(folder, async (identity) => {
    await finishRename(folder);
    const log = join(folder, 'log');
    const building = join(folder, 'log.repaired');
    await rm(building, { recursive: true, force: true });
    const damage = await damageOf(log, identity);
    if (damage === undefined) return undefined;
    await cp(log, building, { recursive: true });
    let plan: Plan;
    let before: LogContents | undefined;
    const known = await lastKnown(log, identity);
    try {
      before = await cutBefore(building, identity);
      plan = await planOf(folder, identity, before, known, recordedIndex);
    } catch (error) {
      await rm(building, { recursive: true, force: true });
      throw error;
    }
    if (isDryRun) await rm(building, { recursive: true, force: true });
    else await carryOut(folder, building, identity, plan);
    const keeps = plan.kind === 'cut' ? (before?.map.last.index ?? 0) : plan.base.index;
    return { damage, kind: plan.kind, keeps, lost: Math.max(0, known.index - keeps) };
  });
}

interface Plan {
  readonly kind: RepairPlan['kind'];
  /** A new log begins after this position. */
  readonly base: LogPosition;
  readonly membership: Membership;
}

async function damageOf(log: string, { salt }: Identity): Promise<string | undefined> {
  try {
    if ((await readSegments(log, salt)) === undefined) return 'There is no log';
    return undefined;
  } catch (error) {
    if (error instanceof Fault) return error.message;
    throw error;
  }
}

/** Truncates the log before the first damage. @returns The remaining log, or undefined if no segment remains. */
async function cutBefore(log: string, { salt }: Identity): Promise<LogContents | undefined> {
  for (;;) {
    try {
      return await readSegments(log, salt);
    } catch (error) {
      const { segment, offset } = placeOf(error);
      const segments = await listSegments(log);
      // Each round shortens the log, so the loop ends.
      for (const later of segments.filter((one) => one > segment || (one === segment && offset === 0)).toReversed())
        await rm(join(log, segmentName(later)));
      if (offset > 0) await truncate(join(log, segmentName(segment)), offset);
    }
  }
}

function placeOf(error: unknown): { readonly segment: number; readonly offset: number } {
  if (error instanceof Fault) {
    const { segment, offset } = error.detail;
    if (typeof segment === 'number' && typeof offset === 'number') return { segment, offset };
  }
  throw error;
}

async function truncate(path: string, bytes: number): Promise<void> {
  const file = await open(path, 'r+');
  try {
    await file.truncate(bytes);
    await file.sync();
  } finally {
    await file.close();
  }
}

interface Known extends LogPosition {
  /** Undefined if no membership record is readable. */
  readonly membership: Membership | undefined;
}

/** The highest index and term and the newest membership in all readable frames. Frames after the damage may add voters. */
async function lastKnown(log: string, { salt }: Identity): Promise<Known> {
  let index = 0;
  let term = 0;
  let newest: { readonly index: LogIndex; readonly membership: Membership } | undefined;
  const note = (at: LogIndex, membership: Membership): void => {
    if (newest === undefined || at >= newest.index) newest = { index: at, membership };
  };
  for (const segment of await listSegments(log)) {
    const seed = seedOf(salt, segment);
    const bytes = await readFile(join(log, segmentName(segment)));
    for (let offset = bytes.indexOf(MAGIC); offset >= 0;) {
      const frame = decodeFrame(bytes, offset, seed);
      const record = frame?.record;
      if (record?.kind === 'entry') index = Math.max(index, record.entry.index);
      if (record?.kind === 'entry') term = Math.max(term, record.entry.term);
      if (record?.kind === 'entry' && record.entry.payload.kind === 'membership') note(record.entry.index, record.entry.payload.membership);
      if (record?.kind === 'head') index = Math.max(index, record.last.index);
      if (record?.kind === 'head') note(record.base.index, record.membership);
      if (record?.kind === 'head' || record?.kind === 'hard-state') term = Math.max(term, record.hardState.term);
      offset = bytes.indexOf(MAGIC, frame?.end ?? offset + 1);
    }
  }
  return { index, term, membership: newest?.membership };
}

async function planOf(
  folder: string,
  identity: Identity,
  before: LogContents | undefined,
  known: Known,
  recordedIndex: LogIndex | undefined,
): Promise<Plan> {
  const { newest } = await checkSnapshots(join(folder, 'snapshots'));
  const membership = before?.map.memberships().at(-1)?.membership ?? newest?.membership;
  if (membership === undefined || !isAlone(membership, identity) || !isAlone(known.membership ?? membership, identity))
    throw new Fault(
      'precondition',
      'Only a member that is alone is repaired: the others have what this one lost, and give it another log when the daemon is started here',
    );
  const last = before?.map.last.index ?? 0;
  const recorded = recordedIndex ?? 0;
  const saved = newest?.index ?? 0;
  if (recorded > last && recorded >= saved)
    return { kind: 'begin-at-replica', base: { index: recorded, term: Math.max(known.term, newest?.term ?? 0) }, membership };
  if (before !== undefined && last >= saved && before.map.base.index <= Math.max(saved, recorded))
    return { kind: 'cut', base: before.map.base, membership };
  if (newest !== undefined) return { kind: 'begin-at-snapshot', base: { index: newest.index, term: newest.term }, membership };
  throw new Fault('internal', 'Nothing is left to repair from: neither log nor replica nor snapshot. Restore a backup', { folder });
}

const isAlone = ({ voters }: Membership, { member }: Identity): boolean => voters.length === 1 && voters[0] === member;

async function carryOut(folder: string, building: string, identity: Identity, { kind, base, membership }: Plan): Promise<void> {
  if (kind !== 'cut') {
    await rm(building, { recursive: true, force: true });
    await mkdir(building, { mode: 0o700 });
    await SegmentedLog.create(building, { base, membership }, identity.salt);
  }
  // No space is preallocated, because the disk may be full. The next start does that.
  const log = await SegmentedLog.open(building, { segmentBytes: 4096, reserveBytes: 0, retryMs: 0, salt: identity.salt });
  try {
    // The cut may have removed the generation record. Without it, the log would look like an older copy.
    await log.started(identity.generation);
  } finally {
    await log.close();
  }
  for (const name of ['next', 'reserve']) await removeIfThere(join(building, name));
  await syncFolder(building);
  await rename(join(folder, 'log'), await freeName(folder, 'log.damaged'));
  await rename(building, join(folder, 'log'));
  await syncFolder(folder);
}

/** Completes a repair that was interrupted between its two renames. */
async function finishRename(folder: string): Promise<void> {
  const names = await readdir(folder);
  if (names.includes('log')) return;
  if (!names.includes('log.repaired')) throw noLog(folder);
  await rename(join(folder, 'log.repaired'), join(folder, 'log'));
  await syncFolder(folder);
}

async function freeName(folder: string, name: string): Promise<string> {
  for (let number = 1; ; number++) {
    const path = join(folder, number === 1 ? name : `${name}.${number}`);
    try {
      await readdir(path);
    } catch (error) {
      if (isMissing(error)) return path;
      throw error;
    }
  }
}
