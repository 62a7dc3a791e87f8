import { describe, expect, test } from '@jest/globals';
import type { Fault } from '@incus/base/fault.js';
import { RaftCore } from '../../raft/core.js';
import type { MessageBody, RaftMessage } from '../../raft/messages.js';
import { DEFAULT_LIMITS, type RaftOptions } from '../../raft/options.js';
import { type LogEntry, memberId, type Membership, type RecoveredState, type SnapshotMeta } from '../../raft/types.js';
import { Driver, type DriverDisk, type DriverEvents, type DriverSink } from './driver.js';

const [A, B, C] = [memberId('a'), memberId('b'), memberId('c')];
const MEMBERSHIP: Membership = { voters: [A, B, C], learners: [] };
const EMPTY: SnapshotMeta = { index: 0, term: 0, membership: MEMBERSHIP, bytes: 0, digest: '' };
const FRESH: RecoveredState = {
  hardState: { term: 0, votedFor: undefined, commit: 0 },
  snapshot: EMPTY,
  base: { index: 0, term: 0 },
  terms: [],
  memberships: [{ index: 0, membership: MEMBERSHIP }],
  entries: [],
  olderBytes: 0,
  applied: 0,
  staged: undefined,
};

/** Something that was begun and ends when the test says so. */
interface Pending<T> {
  readonly what: string;
  readonly done: (value: T) => void;
  readonly failed: (error: Error) => void;
}

/** A driver whose disk and store do nothing by themselves. */
class Bench implements DriverDisk, DriverSink {
  readonly pending: Pending<never>[] = [];
  readonly sent: string[] = [];
  readonly faults: Fault[] = [];
  readonly fates: string[] = [];
  readonly log: DriverDisk['log'] = {
    persist: ({ append, hardState }) => this.begin(`persist ${append.map((entry) => entry.index).join(' ')} term ${hardState?.term}`),
    compact: (base) => this.begin(`compact ${base.index}`),
    read: (from) => this.begin(`read ${from}`),
  };
  readonly snapshots: DriverDisk['snapshots'] = {
    pathToWrite: async () => 'path',
    stage: (chunk) => this.begin(`stage ${chunk.offset}`),
    read: (_snapshot, offset) => this.begin(`read-snapshot ${offset}`),
  };
  readonly driver: Driver;

  constructor(options: Partial<RaftOptions> = {}, recovered: RecoveredState = FRESH) {
    const core = new RaftCore({ ...DEFAULT_LIMITS, ...options, self: A, cluster: 'x' }, recovered, { next: () => 0 });
    const events: DriverEvents = {
      send: (message) => this.sent.push(`${message.kind} ${message.to}`),
      written: () => undefined,
      accepted: ({ proposalId, index }) => this.fates.push(`${proposalId} accepted ${index}`),
      refused: ({ proposalId, reason }) => this.fates.push(`${proposalId} refused ${reason}`),
      read: (readId, index) => this.fates.push(`${readId} read ${index}`),
      applied: () => undefined,
      snapshotTaken: () => undefined,
      snapshotInstalled: () => undefined,
      passedTicks: () => 0,
      stepped: () => undefined,
      fatal: (fault) => this.faults.push(fault),
    };
    this.driver = new Driver(core, this, this, events);
  }

  adopt = (path: string, index: number): Promise<SnapshotMeta | undefined> => this.begin(`adopt ${path} ${index}`);
  install = ({ index }: SnapshotMeta): Promise<string | undefined> => this.begin(`install ${index}`);
  apply = (entries: readonly LogEntry[]): Promise<void> => this.begin(`apply ${entries.map((entry) => entry.index).join(' ')}`);
  takeSnapshot = (): Promise<number> => this.begin('take-snapshot');
  installSnapshot = (_path: string, { index }: SnapshotMeta): Promise<void> => this.begin(`store-install ${index}`);

  hear(from: typeof B, term: number, body: MessageBody): void {
    const message: RaftMessage = { cluster: 'x', from, to: A, term, ...body };
    this.driver.input({ kind: 'receive', message });
  }

  append(term: number, prev: number, count: number, commit: number): void {
    const entries = Array.from({ length: count }, (_, at) => ({
      term,
      index: prev + 1 + at,
      payload: { kind: 'command', command: new Uint8Array(10) } as const,
    }));
    this.hear(B, term, { kind: 'append', prev: { index: prev, term: prev === 0 ? 0 : term }, entries, commit, round: 0 });
  }

  /** What was begun and has not ended, in order. */
  get open(): string[] {
    return this.pending.map((one) => one.what);
  }

  async finish(what: string, value?: unknown): Promise<void> {
    this.take(what).done(value as never);
    await settled();
  }

  async fail(what: string): Promise<void> {
    this.take(what).failed(new Error('no such luck'));
    await settled();
  }

  takeSent(): string[] {
    return this.sent.splice(0);
  }

  private begin<T>(what: string): Promise<T> {
    return new Promise<T>((done, failed) => this.pending.push({ what, done: done as (value: never) => void, failed }));
  }

  private take(what: string): Pending<never> {
    const at = this.pending.findIndex((one) => one.what.startsWith(what));
    const [one] = this.pending.splice(at, at < 0 ? 0 : 1);
    if (one === undefined) throw new Error(`${what} is not under way, but ${this.open.join(', ')}`);
    return one;
  }
}

/** Everything that follows without anybody's help has happened. */
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe('what the driver owes is paid in order', () => {
  test('an acknowledgement leaves after its sync, and commands are applied after it', async () => {
    const bench = new Bench();
    bench.append(1, 0, 2, 2);
    await settled();
    expect(bench.takeSent()).toEqual([]);
    expect(bench.open).toEqual(['persist 1 2 term 1']);
    await bench.finish('persist 1 2');
    expect(bench.takeSent()).toEqual(['append-accepted b']);
    expect(bench.open).toEqual(['apply 1 2']);
  });

  test('syncs overlap, but what follows from the second waits for the first', async () => {
    const bench = new Bench();
    bench.append(1, 0, 1, 0);
    bench.append(1, 1, 1, 0);
    expect(bench.open).toEqual(['persist 1 term 1', 'persist 2 term 1']);
    await bench.finish('persist 2');
    expect(bench.takeSent()).toEqual([]);
    await bench.finish('persist 1');
    expect(bench.takeSent()).toEqual(['append-accepted b', 'append-accepted b']);
  });

  test("a leader's appends and the answer to a proposal do not wait for its own disk", async () => {
    const bench = await leader();
    bench.driver.input(
      { kind: 'propose', proposalId: 1n, command: new Uint8Array(1) },
      { kind: 'propose', proposalId: 2n, command: new Uint8Array(1) },
    );
    expect(bench.fates).toEqual(['1 accepted 2', '2 accepted 3']);
    expect(bench.takeSent()).toEqual(['append b']);
    expect(bench.open).toEqual(['persist 2 3 term 1']);
  });

  test('commands are handed over one batch at a time', async () => {
    const bench = new Bench();
    bench.append(1, 0, 1, 1);
    await bench.finish('persist 1');
    bench.append(1, 1, 1, 2);
    await bench.finish('persist 2');
    expect(bench.open).toEqual(['apply 1']);
    await bench.finish('apply 1');
    expect(bench.open).toEqual(['apply 2']);
  });

  test('a failed sync is the last thing that happens', async () => {
    const bench = new Bench();
    bench.append(1, 0, 1, 0);
    await bench.fail('persist');
    bench.append(1, 1, 1, 0);
    expect(bench.faults.map((fault) => fault.detail['why'])).toEqual(['no such luck']);
    expect([bench.open, bench.takeSent()]).toEqual([[], []]);
  });

  test('so is a command that cannot be applied', async () => {
    const bench = new Bench();
    bench.append(1, 0, 1, 1);
    await bench.finish('persist');
    await bench.fail('apply');
    expect(bench.faults).toHaveLength(1);
    bench.takeSent();
    bench.append(1, 1, 1, 0);
    expect([bench.open, bench.takeSent()]).toEqual([[], []]);
  });

  test('nothing is taken after the close, which waits for the disk', async () => {
    const bench = new Bench();
    bench.append(1, 0, 1, 1);
    let isClosed = false;
    const closed = bench.driver.close().then(() => {
      isClosed = true;
    });
    await settled();
    expect(isClosed).toBe(false);
    await bench.finish('persist');
    await closed;
    expect([bench.open, bench.takeSent()]).toEqual([[], []]);
  });
});

describe('snapshots', () => {
  const snapshot: SnapshotMeta = { index: 9, term: 1, membership: MEMBERSHIP, bytes: 4, digest: 'd' };
  const part = (offset: number): MessageBody => ({ kind: 'snapshot', snapshot, offset, data: new Uint8Array(2) });

  test('a received one replaces log and store when all before it is over, and nothing is written meanwhile', async () => {
    const bench = new Bench();
    bench.append(1, 0, 1, 1);
    await bench.finish('persist 1');
    bench.hear(B, 1, part(0));
    await bench.finish('stage 0');
    expect(bench.takeSent()).toEqual(['append-accepted b', 'snapshot-progress b']);
    bench.hear(B, 1, part(2));
    bench.hear(C, 5, { kind: 'heartbeat', match: 0, commit: 0, round: 0 });
    await bench.finish('stage 2');
    expect(bench.open).toEqual(['apply 1']);
    await bench.finish('apply 1');
    expect(bench.open).toEqual(['install 9']);
    await bench.finish('install 9', 'file');
    expect(bench.open).toEqual(['store-install 9']);
    await bench.finish('store-install 9');
    // Only now the newer term, and the answers that depend on it.
    expect(bench.open).toEqual(['persist  term 5']);
    await bench.finish('persist');
    expect(bench.takeSent()).toEqual(['heartbeat-reply c', 'append-accepted c']);
    expect(bench.driver.status).toMatchObject({ applied: 9, commit: 9, base: { index: 9, term: 1 } });
  });

  test('a message that comes during the replacement starts no write either', async () => {
    const bench = new Bench();
    bench.hear(B, 1, part(0));
    bench.hear(B, 1, part(2));
    for (const write of ['persist', 'stage 0', 'stage 2']) await bench.finish(write);
    bench.hear(C, 5, { kind: 'heartbeat', match: 0, commit: 0, round: 0 });
    expect(bench.open).toEqual(['install 9']);
    await bench.finish('install 9', 'file');
    await bench.finish('store-install 9');
    expect(bench.open).toEqual(['persist  term 5']);
  });

  test('one that is not what it should be is asked for again', async () => {
    const bench = new Bench();
    bench.hear(B, 1, part(0));
    bench.hear(B, 1, part(2));
    await bench.finish('persist');
    await bench.finish('stage 0');
    await bench.finish('stage 2');
    bench.takeSent();
    await bench.finish('install 9', undefined);
    expect(bench.takeSent()).toEqual(['snapshot-progress b']);
    expect(bench.open).toEqual([]);
  });

  test('when the log is long one is taken; failing costs nothing but another attempt later', async () => {
    const bench = new Bench({ snapshotEveryBytes: 300, retainBytes: 0 });
    bench.append(1, 0, 20, 20);
    await bench.finish('persist');
    await bench.finish('apply');
    expect(bench.open).toEqual(['take-snapshot']);
    await bench.fail('take-snapshot');
    expect([bench.open, bench.faults]).toEqual([[], []]);
    for (let tick = 0; tick < 250; tick++) {
      bench.driver.tick();
      bench.hear(B, 1, { kind: 'heartbeat', match: 20, commit: 20, round: 0 });
    }
    await settled();
    expect(bench.open).toEqual(['take-snapshot']);
    await bench.finish('take-snapshot', 20);
    await bench.finish('adopt path 20', { ...snapshot, index: 20 });
    expect(bench.open).toEqual(['compact 20']);
    await bench.finish('compact');
    expect(bench.driver.status.base).toEqual({ index: 20, term: 1 });
  });

  test('an entry that is no longer in memory is read back for the member that lacks it', async () => {
    const last: LogEntry = { term: 1, index: 4, payload: { kind: 'barrier' } };
    const bench = await leader({
      ...FRESH,
      hardState: { term: 1, votedFor: undefined, commit: 4 },
      terms: [{ from: 1, term: 1 }],
      entries: [last],
      applied: 4,
    });
    bench.hear(C, 2, { kind: 'append-rejected', rejected: 4, hint: { index: 0, term: 0 }, round: 0 });
    expect(bench.open).toEqual(['read 1']);
    await bench.finish('read 1', [{ ...last, index: 1 }]);
    expect(bench.takeSent()).toEqual(['append c']);
  });
});

/** Elected by b, with its first entry on disk there and here. */
async function leader(recovered: RecoveredState = FRESH): Promise<Bench> {
  const term = recovered.hardState.term + 1;
  const own = (recovered.entries.at(-1)?.index ?? 0) + 1;
  const bench = new Bench({}, recovered);
  for (let tick = 0; tick < 10; tick++) bench.driver.tick();
  bench.hear(B, term, { kind: 'pre-vote-reply', granted: true });
  await bench.finish('persist');
  bench.hear(B, term, { kind: 'vote-reply', granted: true });
  await bench.finish(`persist ${own}`);
  bench.hear(B, term, { kind: 'append-accepted', match: own, round: 0 });
  await settled();
  await bench.finish(`apply ${own}`);
  bench.takeSent();
  return bench;
}
