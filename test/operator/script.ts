/** A script is a list of actions, which the operator can print, shorten and run again. */
import type { Step } from './steps/step.js';
import type { Stall } from './disks.js';
import { CUTS, type Link } from './cuts.js';

export interface Command extends Step {
  readonly kind: string;
  /** The member that the client talks to. */
  readonly via: string;
  /** A request that the client must have sent if the command succeeded. */
  readonly route?: string | undefined;
  readonly laterRoutes?: readonly string[] | undefined;
}

export type Disturbance = Signal | Stall;

export const nameOf = (disturbance: Disturbance): string => ('disk' in disturbance ? `stalled ${disturbance.disk}` : disturbance.signal);

interface Signal {
  /** After SIGKILL the member starts again at once. After SIGSTOP it continues when the commands have ended. */
  readonly signal: 'SIGKILL' | 'SIGSTOP';
  readonly member: string;
  readonly afterMs: number;
}

export interface ClockJump {
  readonly member: string;
  /** Negative: behind. */
  readonly days: number;
}

/** A reboot and a power cut end the whole host. Without its daemon, a host keeps its fence and its guests. */
export const OUTAGE_KINDS = ['reboot', 'power cut', 'dead daemon', 'stopped daemon', 'hung daemon', ...CUTS] as const;

export interface Outage {
  readonly kind: (typeof OUTAGE_KINDS)[number];
  readonly member: string;
  /** Those that a cut takes away. */
  readonly links: readonly Link[];
  /** The keys of the instances whose replicas are updated before. */
  readonly synced: readonly string[];
}

export interface Finding {
  /** A shorter script must end with the same one. */
  readonly title: string;
  readonly details: readonly string[];
}

export interface Action {
  /** They run at the same time. */
  readonly commands: readonly Command[];
  readonly disturbance?: Disturbance;
  readonly clockJump?: ClockJump;
  /** Instead of commands. */
  readonly outage?: Outage;
}

export function linesOf({ commands, disturbance, clockJump, outage }: Action): string[] {
  if (outage !== undefined) {
    const place = outage.links.map((link) => link.join(' to ')).join(', ') || outage.member;
    return [`# healing on; replicas updated: ${outage.synced.join(', ') || 'none'}; ${outage.kind}: ${place}`];
  }
  const lines = commands.map(({ via, command, input }, at) => {
    const redirection = typeof input === 'string' ? `<<<$'${input.replaceAll('\n', '\\n')}'` : '';
    return `${via}$ incus ${command} ${redirection} ${at < commands.length - 1 ? '&' : ''}`.replace(/ +/g, ' ').trim();
  });
  if (clockJump !== undefined) lines.push(`  # the clock of ${clockJump.member} is off by ${clockJump.days} days`);
  if (disturbance === undefined) return lines;
  const duration = 'disk' in disturbance ? `, for ${disturbance.forMs} ms` : '';
  return [...lines, `  # ${disturbance.member}: ${nameOf(disturbance)} after ${disturbance.afterMs} ms${duration}`];
}
