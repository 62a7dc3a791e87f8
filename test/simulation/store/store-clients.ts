import { Fault } from '@incus/base/fault.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { Seeded } from '../seeded.js';
import type { Answer, AnsweredCall, Call } from './calls.js';
import { listsOf } from './dependency-graph.js';
import { describe } from './faults.js';
import type { Attempt, History, TransactionRecord } from './history.js';
import { callBy, readBy } from './sql-calls.js';
import type { Outcome } from './store-checks.js';
import type { Life } from './store-member.js';
import type { Workload } from './workload.js';

/** Thrown by work on purpose, after it has written. */
class SecondThoughts extends Error {}

/** Where clients live. */
export interface ClientWorld {
  /** Members that can be asked. */
  readonly lives: readonly Life[];
  readonly history: History;
  sleep(ms: number): Promise<void>;
}

/** Clients that ask whichever member is there, one thing after the other, and write down what they saw. */
export class StoreClients {
  constructor(
    private readonly world: ClientWorld,
    private readonly workload: Workload,
    private readonly random: Seeded,
    private readonly alsoWrite?: (store: Store, tx: Tx, mark: string) => void,
  ) {}

  /** @param operations How many things each of them does. */
  run(clients: number, operations: number): Promise<unknown> {
    return Promise.all(Array.from({ length: clients }, () => this.client(operations)));
  }

  /** Without second thoughts. */
  private async write(life: Life): Promise<TransactionRecord> {
    return this.transaction(life, false, true);
  }

  private async readAll(life: Life): Promise<void> {
    await this.read(life, this.workload.reads());
  }

  /**
   * After all trouble: everybody can write, twice, as what was proposed late may come by in between, and reads all there is.
   * @param pauseMs Later than any proposal can come by.
   */
  async comeToRest(pauseMs: number): Promise<Pick<Outcome, 'finalLists' | 'finalRevision'>> {
    const { world } = this;
    for (let round = 0; round < 2; round++) {
      for (const life of world.lives) {
        const { ending } = await this.write(life);
        if (ending !== 'acknowledged') throw new Error(`${life.name} cannot write although all trouble is over`);
      }
      await world.sleep(pauseMs);
    }
    for (const life of world.lives) await this.readAll(life);
    await Promise.all(world.lives.map((life) => life.ask((store) => store.read(() => undefined))));
    const [any] = world.lives;
    if (any === undefined) throw new Error('nobody is left');
    const finalLists = await any.ask((store) => store.read((view) => listsOf(view.all('SELECT key, value FROM config'))));
    return { finalLists, finalRevision: any.store.revision };
  }

  private async client(operations: number): Promise<void> {
    const { random, world } = this;
    for (let done = 0; done < operations; done++) {
      if (random.chance(0.7)) await world.sleep(random.between(0, 40));
      const { lives } = world;
      if (lives.length === 0) {
        await world.sleep(10);
        continue;
      }
      const life = random.pick(lives);
      const dice = random.next();
      if (dice < 0.6) await this.transaction(life, false);
      else if (dice < 0.68) await this.transaction(life, true);
      else if (dice < 0.86) await this.read(life, this.workload.reads());
      else if (dice < 0.94) await this.read(life, [{ kind: 'get', key: this.workload.register() }]);
      else await this.readLocally(life);
    }
  }

  private async transaction(life: Life, isReadOnly: boolean, isSure = false): Promise<TransactionRecord> {
    const { history } = this.world;
    const work = isReadOnly ? undefined : this.workload.transaction();
    const reads = this.workload.reads();
    const hasSecondThoughts = this.random.chance(0.12) && !isSure;
    const record: TransactionRecord = {
      kind: 'transaction',
      begin: history.happen(),
      end: Number.POSITIVE_INFINITY,
      ending: 'unknown',
      isReadOnly,
      attempts: [],
    };
    history.transactions.push(record);
    const number = history.transactions.length;
    try {
      const run = async (tx: Tx): Promise<Attempt> => {
        const attempt: Attempt = { mark: `${number}.${record.attempts.length + 1}`, base: tx.revision, calls: [] };
        record.attempts.push(attempt);
        const ids: number[] = [];
        const ask = (call: Call): Promise<Answer> => this.ask(attempt, tx, ids, call);
        if (work === undefined) for (const call of reads) await ask(call);
        else {
          await work(ask);
          this.alsoWrite?.(life.store, tx, attempt.mark);
          tx.emit({ check: undefined, project: attempt.mark, lifecycle: { action: 'simulated', source: attempt.mark } });
        }
        // Work that ended for want of more keys runs again, and gives back those it had.
        history.ids.push(...ids);
        if (hasSecondThoughts) throw new SecondThoughts();
        return attempt;
      };
      const last = await life.ask((store) => store.transaction(run));
      record.ending = 'acknowledged';
      if (last !== record.attempts.at(-1)) history.surprises.push('a transaction gave the result of another attempt than its last');
    } catch (error) {
      record.ending = this.endingOf(error, life);
    }
    if (life.hasCrashed) record.ending = 'unknown';
    if (record.ending !== 'unknown') record.end = history.happen();
    return record;
  }

  private async ask(attempt: Attempt, tx: Tx, ids: number[], call: Call): Promise<Answer> {
    if (this.random.chance(0.1)) await this.world.sleep(this.random.between(0, 3));
    const answer = await callBy(
      {
        ...tx,
        nextId: (table) => {
          const id = tx.nextId(table);
          ids.push(id);
          return id;
        },
      },
      call,
    );
    attempt.calls.push({ call, answer });
    return answer;
  }

  private endingOf(error: unknown, life: Life): TransactionRecord['ending'] {
    if (error instanceof SecondThoughts) return 'refused';
    if (error instanceof Fault && error.kind === 'unavailable') return 'failed';
    if (error instanceof Fault && error.kind === 'unknown-outcome') return 'unknown';
    if (!life.hasCrashed) this.world.history.surprises.push(`a transaction failed: ${describe(error)}`);
    return 'unknown';
  }

  private async read(life: Life, calls: readonly Call[]): Promise<void> {
    const { history } = this.world;
    const begin = history.happen();
    try {
      const seen = await life.ask((store) => store.read((view) => ({ revision: view.revision, calls: answers(view, calls) })));
      if (!life.hasCrashed) history.reads.push({ kind: 'read', begin, end: history.happen(), life: life.name, ...seen });
    } catch (error) {
      this.checkReadFailure(error, life);
    }
  }

  private async readLocally(life: Life): Promise<void> {
    const { history } = this.world;
    const begin = history.happen();
    try {
      const { value } = await life.ask((store) =>
        store.readLocal((view) => ({ revision: view.revision, calls: answers(view, this.workload.reads()) })),
      );
      history.reads.push({ kind: 'local-read', begin, end: history.happen(), life: life.name, ...value });
    } catch (error) {
      this.checkReadFailure(error, life);
    }
  }

  private checkReadFailure(error: unknown, life: Life): void {
    if ((error instanceof Fault && error.kind === 'unavailable') || life.hasCrashed) return;
    this.world.history.surprises.push(`a read failed: ${describe(error)}`);
  }
}

const answers = (view: Parameters<Parameters<Store['readNow']>[0]>[0], calls: readonly Call[]): AnsweredCall[] =>
  calls.map((call) => ({ call, answer: readBy(view, call) ?? null }));
