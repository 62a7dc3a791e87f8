import type { Cluster, ClusterMember } from '@incus/api/cluster/cluster.js';
import { until } from '../../fixtures/until.js';
import { NoAnswer } from './api-call.js';
import type { DaemonGroup, Machine } from './daemon-group.js';

const JOIN_MS = 60_000;
const DEFINITE_MS = 60_000;

/** Lets a machine that is no member join again and again, and sees to it that it does so wholly or not at all. */
export class Joins {
  private count = 0;
  private under: { readonly name: string; readonly ended: Promise<string | undefined>; readonly by: Machine } | undefined;
  private hasJoinerDied = false;
  readonly problems: string[] = [];
  readonly outcomes = { joined: 0, refused: 0 };

  constructor(
    private readonly group: DaemonGroup,
    private readonly say: (line: string) => void,
  ) {}

  async undisturbed(at: number): Promise<void> {
    await this.begin(at);
    const problem = await this.under?.ended;
    if (problem !== undefined) this.problems.push(`a join without faults failed: ${problem}`);
    await this.recover();
  }

  /** Asks for it through one member, and does not wait. */
  async begin(at: number): Promise<void> {
    const { group } = this;
    const name = `j${++this.count}`;
    const by = group.of(at);
    let token = '';
    const isInvited = async (): Promise<boolean> => (token = await group.invite(by, name).catch(() => '')) !== '';
    await until(isInvited, JOIN_MS, `a token from member ${at + 1}`);
    const joiner = group.spare;
    joiner.daemon.start();
    await joiner.daemon.ready(JOIN_MS);
    this.hasJoinerDied = false;
    const ended = group
      .join(joiner, name, token, group.clusterCertificate(), JOIN_MS)
      .catch((error: unknown) => `no answer: ${String(error)}`);
    this.under = { name, ended, by };
  }

  async killJoiner(): Promise<void> {
    this.hasJoinerDied = true;
    await this.group.spare.daemon.end('SIGKILL');
  }

  /** Waits until the machine is in or is not, by what everybody says, and makes it a stranger again. */
  async recover(): Promise<void> {
    const { under, group } = this;
    if (under === undefined) return;
    const problem = await under.ended;
    const joiner = group.spare;
    if (this.hasJoinerDied) joiner.daemon.start();
    await joiner.daemon.ready(JOIN_MS);
    let states = '';
    const isDefinite = async (): Promise<boolean> => {
      const known = await this.statesOf(under.name, joiner);
      states = JSON.stringify(known);
      return known !== undefined && known.every((one) => one === known[0]);
    };
    await until(isDefinite, DEFINITE_MS, 'a join to be whole or nothing').catch(() => {
      this.problems.push(
        `half-joined (${problem ?? 'acknowledged'}): ${under.name} is ${states} to member 1, 2, 3, itself and the database`,
      );
    });
    const isIn = (await this.statesOf(under.name, joiner))?.[0] === 'in';
    if (problem === undefined && !isIn) this.problems.push(`a join was acknowledged, and is not: ${states}`);
    this.say(`  the join ${isIn ? 'is' : `is not: ${problem?.slice(0, 300)}`}`);
    this.outcomes[isIn ? 'joined' : 'refused']++;
    await this.forget(under.name, joiner, isIn);
    this.under = undefined;
  }

  /** `in`, `out` or `between`: as each member has it, the joiner itself, and the tables. Undefined while somebody does not answer. */
  private async statesOf(name: string, joiner: Machine): Promise<string[] | undefined> {
    try {
      const told = await Promise.all(
        this.group.members.map(async ({ daemon }) => {
          const members = await daemon.api.get<ClusterMember[]>('/1.0/cluster/members?recursion=1', 5000);
          const own = members.find(({ server_name }) => server_name === name);
          return own === undefined ? 'out' : own.status === 'Online' && own.message === 'Fully operational' ? 'in' : 'between';
        }),
      );
      const { enabled } = await joiner.daemon.api.get<Cluster>('/1.0/cluster', 5000);
      return [...told, enabled ? 'in' : 'out', await this.inTables(name)];
    } catch {
      return undefined;
    }
  }

  private async inTables(name: string): Promise<string> {
    const query = `SELECT state FROM nodes WHERE name = '${name}'`;
    const answer = await this.group.of(0).daemon.api.call('POST', '/internal/sql', { body: { database: 'global', query } });
    const { Results, results } = answer.metadata as Record<string, { rows?: unknown[][]; Rows?: unknown[][] }[] | undefined>;
    const [row] = (results ?? Results)?.[0]?.rows ?? [];
    if (row === undefined) return 'out';
    return row[0] === 0 || row[0] === 'created' ? 'in' : `between (state ${String(row[0])})`;
  }

  private async forget(name: string, joiner: Machine, isIn: boolean): Promise<void> {
    if (isIn) {
      let answer = '';
      // Evacuations of others may have brought instances here: removed by force, it would take them along.
      const isRemoved = async (): Promise<boolean> => {
        answer = await this.empty(name);
        return answer === '';
      };
      await until(isRemoved, DEFINITE_MS, 'a member to be emptied and removed').catch(() => {
        this.problems.push(`${name} could not be removed: ${answer}`);
      });
    }
    await this.group.wipe(joiner);
  }

  /** Evacuates a member and removes it. @returns Why it is still there; empty: it is not. */
  private async empty(name: string): Promise<string> {
    const { api } = this.group.of(0).daemon;
    const path = `/1.0/cluster/members/${name}`;
    try {
      const begun = await api.call('POST', `${path}/state`, { body: { action: 'evacuate', mode: 'migrate' } });
      if (begun.status === 202) await api.call('GET', `/1.0/operations/${begun.operation}/wait?timeout=20`);
      const removed = await api.call('DELETE', path);
      return removed.status < 300 ? '' : `${removed.status} ${removed.error}`;
    } catch (error) {
      if (!(error instanceof NoAnswer)) throw error;
      return error.message;
    }
  }
}
