/** `/1.0/x-doctor`: what a host can do and what it lacks. Incus has nothing like it. */

/** `warning`: an optional feature is missing. `error`: something that this server needs is missing. */
export type CheckStatus = 'ok' | 'warning' | 'error';

export interface HostCheck {
  readonly area: 'vms' | 'containers' | 'networks' | 'storage';
  /** Stable, for scripts. */
  readonly name: string;
  readonly status: CheckStatus;
  /** What was found, or what does not work. */
  readonly detail: string;
  /** The package or setting that fixes it; empty if there is nothing to do. */
  readonly advice: string;
}
