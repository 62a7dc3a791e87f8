import { Fault, messageOf } from '@incus/base/fault.js';
import type { ClusterPlan } from './cluster-plan.js';
import { until } from '../host/daemon-place.js';
import type { KeptRow } from '../ovn/northbound-copy.js';
import type { SourceSql } from '../host/source-server.js';
import { decodeRoundValue, ROUND_SQL, ROUND_TABLE } from '@incus/db/takeover/source-statements.js';

/** In this order. `stopped`: the member's instances are stopped. `leaving`: it has read all it needs, so the source may lose its quorum. */
const STAGES = ['ready', 'stopped', 'leaving'] as const;
type MemberStage = (typeof STAGES)[number];

export interface MemberReport {
  readonly stage: MemberStage;
  /** The source's state directory and ours, on that server. */
  readonly from: string;
  readonly to: string;
  /** The source's OVN rows, from the member that removed them. */
  readonly overlays?: readonly KeptRow[];
}

/** The operator has to start the command on each server. */
const WAIT_MS = 3_600_000;
/** How long the source's database may be locked, or without a leader. */
const RETRY_MS = 120_000;
/** A source that does not answer a query in this time has lost its quorum. */
const QUORUM_MS = 10_000;

const isRoundOver = (error: unknown): boolean => messageOf(error).includes(`no such table: ${ROUND_TABLE}`);
const roundOver = (): Fault => new Fault('unavailable', 'The takeover was cancelled on a different member');

/** @param statement Safe to repeat. */
async function retried(sql: SourceSql, statement: string, interrupted?: AbortSignal): Promise<readonly string[]> {
  let rows: readonly string[] = [];
  let reason = '';
  const succeeds = async (): Promise<boolean> => {
    refuseInterrupted(interrupted);
    try {
      rows = await sql(statement, interrupted);
      return true;
    } catch (error) {
      if (isRoundOver(error)) throw roundOver();
      reason = messageOf(error);
      return false;
    }
  };
  await until(succeeds, RETRY_MS, () => `The database of the source's cluster does not answer: ${reason}`);
  return rows;
}

function refuseInterrupted(interrupted: AbortSignal | undefined): void {
  if (interrupted?.aborted === true) throw new Fault('unavailable', 'interrupted');
}

/** Members that still wait in this round fail, and the next takeover starts a new one. */
export async function forgetRound(sql: SourceSql): Promise<void> {
  await retried(sql, ROUND_SQL.drop);
}

/** One takeover of a whole cluster, as one member takes part in it. */
export class ClusterRound {
  constructor(
    private readonly sql: SourceSql,
    private readonly self: string,
    private readonly names: readonly string[],
    private readonly interrupted: AbortSignal,
  ) {}

  async join(place: Omit<MemberReport, 'stage'>): Promise<void> {
    await this.run(ROUND_SQL.create);
    await this.report({ ...place, stage: 'ready' });
  }

  async report(report: MemberReport): Promise<void> {
    await this.run(ROUND_SQL.writeReport(this.self, report));
  }

  /** @throws Fault `conflict`: a different member has published a plan */
  async publish(plan: ClusterPlan): Promise<void> {
    await this.run(ROUND_SQL.writePlan(plan));
    if ((await this.plan()).cluster !== plan.cluster)
      throw new Fault('conflict', 'Two members made a plan. Run "lxd-to-incus" on one member, and with --cluster-member on all others');
  }

  /** @param tell Called with the missing members whenever they change. @param but Members that are not waited for. */
  async everybodyIs(
    stage: MemberStage,
    tell: (missing: readonly string[]) => void,
    but: readonly string[] = [],
  ): Promise<ReadonlyMap<string, MemberReport>> {
    let reports: ReadonlyMap<string, MemberReport> = new Map();
    let told = '';
    await this.wait(async () => {
      reports = this.reportsIn(await this.run(ROUND_SQL.readReports));
      const missing = this.behind(stage, reports).filter((name) => !but.includes(name));
      if (missing.length > 0 && missing.join() !== told) tell(missing);
      told = missing.join();
      return missing.length === 0;
    });
    return reports;
  }

  async plan(): Promise<ClusterPlan> {
    let text: string | undefined;
    await this.wait(async () => {
      this.reportsIn(await this.run(ROUND_SQL.readReports));
      [text] = await this.run(ROUND_SQL.readPlan);
      return text !== undefined;
    });
    return decodeRoundValue(text ?? '') as ClusterPlan;
  }

  /** Resolves when no member needs the source's database any more. @param last The latest report of this member. */
  async leave(last: Omit<MemberReport, 'stage'>): Promise<void> {
    await this.report({ ...last, stage: 'leaving' });
    let answeredMs = performance.now();
    await this.wait(async () => {
      let rows: readonly string[];
      try {
        rows = await this.sql(ROUND_SQL.readReports, AbortSignal.timeout(QUORUM_MS));
      } catch (error) {
        if (isRoundOver(error)) throw roundOver();
        // The others stop the source only after they have seen that all members are leaving.
        return performance.now() - answeredMs >= QUORUM_MS;
      }
      answeredMs = performance.now();
      return this.behind('leaving', this.reportsIn(rows)).length === 0;
    });
  }

  /** @throws Fault `unavailable`: the report of this member is gone, so the table is that of a later round */
  private reportsIn(rows: readonly string[]): ReadonlyMap<string, MemberReport> {
    const reports = new Map(rows.map((row) => decodeRoundValue(row) as [string, MemberReport]));
    if (!reports.has(this.self)) throw roundOver();
    return reports;
  }

  private behind(stage: MemberStage, reports: ReadonlyMap<string, MemberReport>): string[] {
    return this.names.filter((name) => {
      const reached = reports.get(name)?.stage;
      return reached === undefined || STAGES.indexOf(reached) < STAGES.indexOf(stage);
    });
  }

  private run(statement: string): Promise<readonly string[]> {
    return retried(this.sql, statement, this.interrupted);
  }

  private async wait(isSo: () => Promise<boolean>): Promise<void> {
    const check = (): Promise<boolean> => {
      refuseInterrupted(this.interrupted);
      return isSo();
    };
    await until(check, WAIT_MS, 'The other members did not take part');
  }
}
