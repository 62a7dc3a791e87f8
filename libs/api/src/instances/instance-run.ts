export const RUN_EXTENSION = 'x_runs';
export const RUN_JOBS_EXTENSION = 'x_run_jobs';

/** `POST /1.0/instances/{name}/x-ready` */
export interface ReadyPost {
  /** In seconds. 0: five minutes. */
  readonly timeout: number;
}

/**
 * `x_run` of `POST /1.0/instances`. The operation has the websocket `control`, on which the server sends one {@link RunMessage}.
 * The server deletes the instance when that socket closes, and then ends the operation.
 */
export interface RunRequest extends ReadyPost {
  /** Commands may run before the boot has ended and the network is up. */
  readonly no_wait: boolean;
  /** Extension `x_run_jobs`. */
  readonly caches?: readonly RunCache[];
}

/** A custom volume on the member that runs the job. The server creates it if that member has none. */
export interface RunCache {
  readonly name: string;
  /** In the instance. */
  readonly path: string;
  /** Empty: that of the root disk. */
  readonly pool: string;
  /** Of a new volume. Empty: the pool's default. */
  readonly size: string;
}

/** `report` in the metadata of the operation, when the run has ended. Extension `x_run_jobs`. */
export interface RunReport {
  /** The instance reached its deadline. */
  readonly expired: boolean;
  /** The server stopped the instance: for a request, an evacuation or the deadline. False if the guest shut itself down. */
  readonly interrupted: boolean;
  /** Processes that the kernel killed for memory. In a VM, the guest counts them. */
  readonly oom_kills: number;
}

/** The instance is ready. */
export interface RunMessage {
  readonly name: string;
  /** It is made from an OCI image, whose command was not started. */
  readonly application: boolean;
  /** The user of that image. */
  readonly user?: { readonly uid: number; readonly gid: number };
}

/** The key of projects that says how many instances of which images are kept ready. */
export const KEPT_READY_KEY = 'run.ready';
const KEPT_READY_MAX = 100;

/** Parses `IMAGE=COUNT,…`. @returns The counts by alias or fingerprint, or what is wrong. */
export function parseKeptReady(text: string): Map<string, number> | string {
  const counts = new Map<string, number>();
  for (const entry of text === '' ? [] : text.split(',')) {
    const [, image, count] = /^([^\s=]+)=([1-9]\d*)$/.exec(entry.trim()) ?? [];
    if (image === undefined) return `Invalid entry ${JSON.stringify(entry)}: expected IMAGE=COUNT, such as debian=2`;
    if (counts.has(image)) return `Image ${JSON.stringify(image)} is listed twice`;
    counts.set(image, Number(count));
  }
  const total = [...counts.values()].reduce((sum, count) => sum + count, 0);
  return total > KEPT_READY_MAX ? `At most ${KEPT_READY_MAX} instances can be kept ready` : counts;
}

export function keptReadyError(text: string): string | undefined {
  const parsed = parseKeptReady(text);
  return typeof parsed === 'string' ? parsed : undefined;
}
