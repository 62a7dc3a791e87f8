import { type Fault, invalid } from '@incus/base/fault.js';
import type { Duplex } from 'node:stream';
import type { InstanceDriver, InstanceHandle, InstanceRef } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

/** A connection between the source and the target of a live migration. */
export interface LiveConnection extends Duplex {
  /** Resolves when the other side has read everything that was written so far. Undefined if the connection has no buffer. */
  untilTaken?: () => Promise<void>;
}

/** Opens a named connection between source and target. The source connects, and the target accepts. */
export type LiveConnect = (name: string) => Promise<LiveConnection>;

export interface LiveOrder {
  /** The devices whose disks are copied. The other disks are on shared storage. */
  readonly disks: readonly string[];
  readonly signal: AbortSignal;
  /** Reports the bytes transferred in the current step. */
  readonly onProgress: (bytes: number) => void;
}

export interface LocalCopyOrder extends LiveOrder {
  /** The new disks read as zeros. Otherwise they are read once as a whole, to find the data that has to be overwritten. */
  readonly areDisksBlank: boolean;
}

export interface ResumeOrder {
  /** The instance may have arrived on a copy of its volume's files, which the volume covers now. See `Volumes.borrow`. */
  readonly wasBorrowed: boolean;
}

/**
 * Ability to live-migrate an instance. When both sides have succeeded, the instance is paused on both, until `resumeLocally` and
 * `endLocally` decide where it runs. So a crash in between never leaves it running twice.
 */
export interface LiveMoving {
  /** @returns Why the instance cannot be live-migrated, or undefined if it can. */
  liveObstacle(spec: InstanceSpec): string | undefined;
  /** Sends a running instance. Resolves when everything is sent and the instance is paused. On failure it keeps running. */
  sendLive(spec: InstanceSpec, connect: LiveConnect, order: LiveOrder): Promise<void>;
  /** Like `start`, with memory and disks from the source. The instance is paused when this resolves. */
  receiveLive(spec: InstanceSpec, accept: LiveConnect, signal: AbortSignal): Promise<void>;
  /**
   * Copies the volume of a running instance to that of `after`, on this member. When this resolves, the instance is paused and both
   * volumes are equal. `resumeLocally` then chooses one and resumes it. @throws Fault; `resumeLocally` has to be called then, too
   */
  copyLive(spec: InstanceSpec, after: InstanceSpec, order: LocalCopyOrder): Promise<void>;
  /**
   * Resumes the instance on this side, source or target, also after a crash of the daemon. Safe to repeat. @returns Undefined if it has
   * stopped.
   */
  resumeLocally(spec: InstanceSpec, order?: ResumeOrder): Promise<InstanceHandle | undefined>;
  /** Removes everything of the instance here except its volume, because it runs on the other side. Safe to repeat. */
  endLocally(ref: InstanceRef): Promise<void>;
}

export const canMoveLive = (driver: InstanceDriver): driver is InstanceDriver & LiveMoving => 'sendLive' in driver;

export const tpmKeepsPool = (tpm: string): Fault =>
  invalid(`The instance cannot change its pool while it runs: it has the TPM "${tpm}". Stop it first`);
