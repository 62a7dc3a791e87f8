import type { DriveResult } from '../harness/protocol.js';
import { conditions, writeResult } from './results.js';
import type { Failover } from './store-failover.js';
import { type Measured, quantile } from './store-measure.js';
import type { Recovery, SnapshotBeside } from './store-recovery.js';

const MIB = 1024 * 1024;

interface Pair {
  readonly p50: number;
  readonly p99: number;
}

interface Section {
  readonly rows: string[];
  readonly facts: string[];
}

/** Gathers figures, says them as they come, and makes a section of the documentation of them. */
export class StoreReport {
  private readonly sections = new Map<string, Section>();
  private current: Section = { rows: [], facts: [] };

  /** What follows belongs to it. */
  begin(section: string): void {
    this.current = { rows: [], facts: [] };
    this.sections.set(section, this.current);
  }

  bare(sync: Pair, roundTrip: Pair): void {
    this.fact(
      `One fdatasync of 4 KiB: ${ms(sync.p50)} (p99 ${ms(sync.p99)}); one round trip on loopback: ${ms(roundTrip.p50)} (p99 ${ms(roundTrip.p99)}).`,
    );
  }

  throughput(name: string, clients: number, results: readonly DriveResult[], cpu: number): void {
    const perSecond = results.reduce((sum, one) => sum + one.committed / one.seconds, 0);
    const failed = results.reduce((sum, one) => sum + one.failed, 0);
    const p50 = Math.max(...results.map((one) => one.p50));
    const p99 = Math.max(...results.map((one) => one.p99));
    this.row(name, clients, { perSecond, p50, p99, cpu }, failed === 0 ? '' : `${failed} gave up`);
  }

  other(name: string, clients: number, result: Measured): void {
    this.row(name, clients, result, '');
  }

  missing(name: string, why: string): void {
    this.fact(`${name}: not measured, ${why}.`);
  }

  failover(how: 'kill' | 'stop', times: readonly Failover[], median: number): void {
    const acknowledged = times.map((time) => time.acknowledgedMs);
    const elected = quantile(
      times.map((time) => time.electedMs),
      0.5,
    );
    // Printed only: the manual has the failover of whole daemons.
    console.log(
      `Failover after ${how === 'kill' ? 'kill -9' : 'SIGSTOP'} of the leader, until a client of another member has its next ` +
        `acknowledgement: median ${ms(median)} of ${times.length} (${ms(Math.min(...acknowledged))} to ${ms(Math.max(...acknowledged))}); ` +
        `another leader was known after ${ms(elected)} (median). Target: 1.5 s.`,
    );
  }

  recovered({ entries, seconds, startSeconds, entryBytes, snapshotBytes }: Recovery): void {
    this.fact(
      `A member that was away for ${entries} entries has them ${seconds.toFixed(1)} s after its process was started (${startSeconds.toFixed(1)} s of ` +
        `it until it listens): ${(entryBytes / MIB).toFixed(1)} MiB of entries` +
        `${snapshotBytes > 0 ? `, and a snapshot of ${(snapshotBytes / MIB).toFixed(1)} MiB` : ', no snapshot'}.`,
    );
  }

  snapshot(one: SnapshotBeside): void {
    this.fact(
      `Snapshots of a database of ${one.megabytes} MB and more while it is written to: ${one.taken} taken by the leader, the last of ` +
        `${(one.lastBytes / MIB).toFixed(0)} MiB in ${one.lastSeconds.toFixed(1)} s; elections during that time: ${one.termsAfter - one.termsBefore}. ` +
        `A client beside it: p50 ${ms(one.p50)}, p99 ${ms(one.p99)} in its worst two seconds.`,
    );
  }

  /** @param order Of the sections in the documentation. */
  write(order: readonly string[]): void {
    writeResult('store', textOf(order.flatMap((name) => this.sections.get(name) ?? [])));
  }

  private row(name: string, clients: number, { perSecond, p50, p99, cpu }: Measured, remark: string): void {
    const cores = cpu === undefined ? '' : cpu.toFixed(2);
    const each = cpu === undefined ? '' : ms((cpu / perSecond) * 1000);
    this.current.rows.push(
      `| ${name} | ${clients} | ${Math.round(perSecond)} | ${ms(p50)} | ${ms(p99)} | ${cores} | ${each} | ${remark} |`,
    );
    console.log(this.current.rows.at(-1));
  }

  private fact(text: string): void {
    this.current.facts.push(text);
    console.log(text);
  }
}

function textOf(sections: readonly Section[]): string {
  return `## The replicated store

Written by \`npm run bench:store\`: three processes on one server, with their logs and databases on its disk and mutual TLS
between them. ${conditions()} "Cores" is what all servers of the group used together.

| What | Clients | Committed/s | p50 | p99 | Cores | CPU per change | |
|---|---|---|---|---|---|---|---|
${sections.flatMap((section) => section.rows).join('\n')}

${sections.flatMap((section) => section.facts.map((fact) => `- ${fact}`)).join('\n')}
`;
}

function ms(value: number): string {
  return value < 1 ? `${value.toFixed(2)} ms` : value < 100 ? `${value.toFixed(1)} ms` : `${value.toFixed(0)} ms`;
}
