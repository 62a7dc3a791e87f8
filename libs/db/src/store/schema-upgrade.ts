import type { LogStatus } from '@incus/cluster/ports/replicated-log.js';
import type { Commit, Tx, View } from './store.types.js';

/** What an upgrade needs of the store it is done in. */
export interface UpgradedStore {
  /** The newest schema that this program knows. */
  readonly newest: number;
  readonly oldestServed: number;
  /** For so long a member may be out of reach before the others go on without it, milliseconds. */
  readonly returnMs: number;
  /** Of the log. */
  readonly status: () => LogStatus;
  /** The schema that the database has. */
  schema(): number;
  read<T>(work: (view: View) => T): T;
  /** Resolves when `read` sees everything that was acknowledged. @throws Fault `unavailable` */
  caughtUp(): Promise<void>;
  transaction(work: (tx: Tx) => Promise<void>): Promise<unknown>;
  /** Proposes all steps up to this one and waits for them, for as long as makes sense before proposing them again. */
  step(version: number): Promise<void>;
  /** Told who keeps the cluster from a newer schema, as often as it is looked for. */
  waiting(members: readonly string[]): void;
  pause(): Promise<void>;
}

/**
 * For a database that is empty, or too old to serve on. Each member declares in its row which schema its program knows, and a step is
 * taken only when all of them know it: a member that does not cannot follow the log any more. Until then this member waits. Its log
 * works, so the others keep their majority.
 *
 * A member that is out of reach for a while does not count, because nobody serves who could remove it. Only the leader decides this,
 * so that one cut link shuts nobody out, and only if a majority of the voters knows the step. A log in etcd needs no such majority.
 */
export async function reachServedSchema(store: UpgradedStore): Promise<void> {
  await declare(store);
  const absences = new Absences(store.returnMs);
  while (store.schema() < store.oldestServed) {
    const all = store.read(declarations);
    absences.note(all, store.status());
    const known = Math.max(knownTo(all, store.newest), knownWithoutAbsent(all, absences, store));
    if (known > store.schema()) {
      await store.step(known);
      continue;
    }
    store.waiting(all.filter(({ schema }) => schema <= store.schema()).map(({ name }) => name));
    await store.pause();
  }
}

/**
 * For a member that serves: declares its schema, and takes the steps that every member has declared. Nobody is left behind, because
 * an operator can remove a dead member. @param isFinalized Also if the configuration says to wait for the operator.
 */
export async function takeDeclaredSteps(store: UpgradedStore, isFinalized: boolean): Promise<void> {
  await declare(store);
  const due = (view: View): number => (isFinalized || !waitsForOperator(view) ? knownTo(declarations(view), store.newest) : 0);
  while (store.read(due) > store.schema()) {
    // A replica that is behind may not know yet that a member went back, or that the operator wants to decide.
    await store.caughtUp();
    const version = store.read(due);
    if (version > store.schema()) await store.step(version);
  }
}

/** Whether a commit may have made a step due. */
export const mayAllowStep = ({ changes }: Commit): boolean => changes.some(({ table }) => table === 'nodes' || table === 'config');

export const declaresNewer = ({ changes }: Commit, newest: number): boolean =>
  changes.some(({ table, after }) => table === 'nodes' && Number(after?.['schema']) > newest);

/** The step then waits for `incus cluster upgrade --finalize`. */
export const waitsForOperator = (view: View): boolean =>
  view.get("SELECT 1 FROM config WHERE key = 'cluster.upgrade_finalize' AND value = 'manual'") !== undefined;

/** Before the second step nobody has an identity: such a database has one member, which knows what it knows. */
const hasIdentities = (view: View): boolean => view.get("SELECT 1 FROM sqlite_schema WHERE name = 'nodes_identities'") !== undefined;

async function declare(store: UpgradedStore): Promise<void> {
  const { newest } = store;
  const member = store.status().self;
  const declared = (view: View): number | undefined =>
    hasIdentities(view)
      ? view.get<{ schema: number }>('SELECT n.schema FROM nodes n JOIN nodes_identities i ON i.node_id = n.id WHERE i.member = ?', member)
          ?.schema
      : undefined;
  const before = store.read(declared);
  if (before === undefined || before === newest) return;
  await store.transaction(async (tx) => {
    tx.run('UPDATE nodes SET schema = ? WHERE id IN (SELECT node_id FROM nodes_identities WHERE member = ?)', newest, member);
  });
}

/** What operators call a member of the log. */
export const memberName = (view: View, member: string): string =>
  (hasIdentities(view)
    ? view.get<{ name: string }>('SELECT n.name FROM nodes n JOIN nodes_identities i ON i.node_id = n.id WHERE i.member = ?', member)?.name
    : undefined) ?? member;

interface Declaration {
  readonly member: string;
  readonly name: string;
  readonly schema: number;
}

const declarations = (view: View): Declaration[] =>
  hasIdentities(view)
    ? view.all('SELECT i.member, n.name, n.schema FROM nodes n JOIN nodes_identities i ON i.node_id = n.id ORDER BY n.name')
    : [];

const knownTo = (members: readonly Declaration[], newest: number): number => Math.min(newest, ...members.map(({ schema }) => schema));

/** As {@link knownTo} for all but those who were away for long. 0: that is not for this member to decide, or not now. */
function knownWithoutAbsent(all: readonly Declaration[], absences: Absences, { newest, status }: UpgradedStore): number {
  const { role, members, external } = status();
  const here = all.filter(({ member }) => !absences.isLong(member));
  const voters = members.filter(({ kind }) => kind === 'voter');
  const knowing = voters.filter(({ id }) => here.some(({ member }) => member === id));
  const keepsQuorum = external !== undefined || knowing.length > voters.length / 2;
  return role === 'leader' && keepsQuorum ? knownTo(here, newest) : 0;
}

/** Since when members are out of reach. */
class Absences {
  private readonly since = new Map<string, number>();

  constructor(private readonly patienceMs: number) {}

  note(all: readonly Declaration[], { role, members }: LogStatus): void {
    // Whom others cannot reach may well reach the leader, and this one begins to count when it is that.
    if (role !== 'leader') return this.since.clear();
    const reachable = new Set(members.filter((member) => member.reachable).map(({ id }) => id));
    for (const { member } of all) {
      if (reachable.has(member)) this.since.delete(member);
      else if (!this.since.has(member)) this.since.set(member, performance.now());
    }
  }

  /** Nobody waits for it any more. */
  isLong(member: string): boolean {
    return performance.now() - (this.since.get(member) ?? Number.POSITIVE_INFINITY) >= this.patienceMs;
  }
}
