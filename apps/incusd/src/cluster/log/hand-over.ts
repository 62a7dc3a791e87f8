import type { LogMemberStatus, LogStatus, ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';
import { clock } from '../../core/clock.js';
import { until } from '../../core/deadline.js';
import { changeLog } from './log-changes.js';
import { heirsOf, type MemberFacts } from './voter-choice.js';

const LOOK_MS = 10;
/** Longest time that a stopping member waits for others to take over its roles. */
const HAND_OVER_MS = 20_000;
/** Without a leader nothing can be handed over, and the other members may have stopped already. */
const LEADERLESS_MS = 2_000;

/** For a stand-by that cannot vote yet, because it is slow or still receives a snapshot. */
const STAND_BY_MS = 10_000;

export interface Leaver {
  readonly log: Pick<ReplicatedLog, 'status' | 'change' | 'transferLeadership'>;
  readonly votersMax: number;
  readonly facts: () => MemberFacts;
  /** A stand-by that is silent now, but was heard so recently that it may only be slow. */
  readonly mayAnswer: (id: string) => boolean;
}

/**
 * Passes the vote and the leadership of a member that stops to others. It looks again after every change, because the leader and
 * other stopping members change the voters at the same time.
 * @returns Whether another member votes in its place. @throws The last error, when the time is up
 */
export async function handOver(leaver: Leaver): Promise<boolean> {
  const { log } = leaver;
  const wanted = Math.min(votersOf(log.status()).length, leaver.votersMax);
  const timeout = AbortSignal.timeout(HAND_OVER_MS);
  const beganMs = performance.now();
  const mayAnswer = (id: string): boolean => performance.now() - beganMs < STAND_BY_MS && leaver.mayAnswer(id);
  let ledAtMs = beganMs;
  let failure: unknown = new Error('no other member took over in time');
  while (!timeout.aborted && performance.now() - ledAtMs < LEADERLESS_MS) {
    const status = log.status();
    const step = nextStep(status, wanted, { ...leaver, mayAnswer });
    if (step === 'done') return !isVoter(status);
    if (status.leader !== undefined) {
      ledAtMs = performance.now();
      await step(timeout).catch((error: unknown) => void (failure = error));
    }
    await clock.sleep(LOOK_MS);
  }
  throw failure;
}

type Step = (signal: AbortSignal) => Promise<void>;

function nextStep(status: LogStatus, wanted: number, { log, facts: read, mayAnswer }: Leaver): Step | 'done' {
  const facts = read();
  const others = votersOf(status).filter(({ id }) => id !== status.self);
  const isShort = others.length < wanted;
  const heir = isShort ? heirsOf(status, facts, status.self)[0] : undefined;
  if (heir !== undefined) return (signal) => promote(log, heir.id, signal);
  if (isShort && status.members.some(({ id, kind }) => kind === 'learner' && !facts.isLeaving(id) && mayAnswer(id))) return async () => {};
  const successor = others.find(({ id, reachable }) => reachable && !facts.isLeaving(id));
  if (status.role === 'leader') return successor === undefined ? 'done' : (signal) => transfer(log, successor.id, signal);
  if (isShort || !isVoter(status)) return 'done';
  return (signal) => changeLog(log, { kind: 'demote', member: status.self }, signal);
}

async function promote(log: Leaver['log'], member: string, signal: AbortSignal): Promise<void> {
  await changeLog(log, { kind: 'promote', member }, signal);
  await seen(() => votersOf(log.status()).some(({ id }) => id === member), signal);
}

async function transfer(log: Leaver['log'], member: string, signal: AbortSignal): Promise<void> {
  await log.transferLeadership(member);
  await seen(() => log.status().role !== 'leader', signal);
}

/** The status follows a change a little later. If it never does, another change has overtaken this one. */
async function seen(isThere: () => boolean, signal: AbortSignal): Promise<void> {
  await until(() => isThere() || signal.aborted, LEADERLESS_MS / 2, LOOK_MS);
}

const votersOf = (status: LogStatus): LogMemberStatus[] => status.members.filter(({ kind }) => kind === 'voter');
const isVoter = (status: LogStatus): boolean => votersOf(status).some(({ id }) => id === status.self);
