import { Fault } from '@incus/base/fault.js';
import type { ProcessResult } from '../../host/programs/process.js';
import { runWithin } from '../programs/programs.js';
import { REMEDIES, troubleIn } from './ceph-trouble.js';

export type CephProgram = 'ceph' | 'rados' | 'radosgw-admin' | 'rbd';

export interface CephOptions {
  /** Default: a minute. */
  readonly limitMs?: number;
  readonly signal?: AbortSignal;
}

/** For commands whose time grows with the volume. Each of their requests to Ceph still has its limit. */
export const LONG_MS = 24 * 3600 * 1000;
const LIMIT_MS = 60_000;
/** Without these a client waits five minutes for a monitor, and for an OSD for ever. */
const REQUEST_LIMITS = ['--client-mount-timeout=10', '--rados-mon-op-timeout=20', '--rados-osd-op-timeout=20'];

/** Runs Ceph's tools as one user of one cluster. No call waits without limit. */
export class CephClient {
  /**
   * @param cluster Empty: `ceph`. @param user Without `client.`. Empty: `admin`.
   * @param isFull Asked when a command has timed out, as a write to a full pool does.
   */
  constructor(
    readonly cluster: string,
    readonly user: string,
    private readonly isFull?: () => Promise<boolean>,
  ) {
    this.cluster ||= 'ceph';
    this.user ||= 'admin';
  }

  /** @throws Fault `unavailable` when Ceph does not answer; never for another exit code */
  async run(program: CephProgram, args: readonly string[], { limitMs = LIMIT_MS, signal }: CephOptions = {}): Promise<ProcessResult> {
    const argv = [program, ...args, `--cluster=${this.cluster}`, `--id=${this.user}`, ...REQUEST_LIMITS] as const;
    const result = await runWithin(limitMs, argv, signal);
    if (result !== undefined && (result.exitCode === 0 || troubleIn(result.stderr) !== 'silent')) return result;
    // A caller with a short limit cannot wait for a second question.
    const trouble = limitMs >= LIMIT_MS && (await this.isFull?.()) === true ? 'full' : 'silent';
    throw new Fault(
      'unavailable',
      `Ceph cluster "${this.cluster}" did not answer "${program} ${args.join(' ')}" in time. ${REMEDIES[trouble]}`,
    );
  }

  /** @throws Fault with the tool's own words */
  async ok(program: CephProgram, args: readonly string[], options?: CephOptions): Promise<string> {
    return succeeded(program, args, await this.run(program, args, options));
  }

  async json<T>(program: CephProgram, args: readonly string[], options?: CephOptions): Promise<T> {
    return JSON.parse(await this.ok(program, [...args, '--format=json'], options)) as T;
  }
}

/** @returns the output @throws Fault unless the command succeeded */
export function succeeded(program: string, args: readonly string[], { exitCode, stdout, stderr }: ProcessResult): string {
  if (exitCode === 0) return stdout;
  // The lines of the library's log come before the tool's message.
  const lines = stderr.split('\n').filter((line) => line.trim() !== '');
  const own = lines.filter((line) => !/^\d{4}-\d\d-\d\dT/.test(line));
  const said = (own.length > 0 ? own : lines).join('; ').slice(-1000);
  const trouble = troubleIn(stderr);
  const remedy = trouble === undefined ? '' : `. ${REMEDIES[trouble]}`;
  throw new Fault('internal', `Failed to run "${program} ${args.join(' ')}": ${said || `exit status ${exitCode}`}${remedy}`);
}
