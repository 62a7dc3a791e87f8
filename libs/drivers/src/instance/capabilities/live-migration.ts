import type { Duplex } from 'node:stream';
import type { InstanceDriver, InstanceHandle, InstanceRef } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

/** A connection between both ends of a move. */
export interface LiveConnection extends Duplex {
  /** Resolves when the other end has taken everything that was written so far. Undefined: nothing waits on the way. */
  untilTaken?: () => Promise<void>;
}

/** Connects both ends of a move, by a name that both know. The source asks for a connection, the target waits for it. */
export type LiveConnect = (name: string) => Promise<LiveConnection>;

export interface LiveOrder {
  /** Devices of the disks that go along. The others are on storage that both members see. */
  readonly disks: readonly string[];
  readonly signal: AbortSignal;
  /** Bytes of the step that is under way. */
  readonly onProgress: (bytes: number) => void;
}

/**
 * Ability to move a running instance without ending it. After both ends have succeeded it stands still at both, until
 * `resumeLocally` and `endLocally` have said where it runs: so whoever dies in between leaves nothing that runs twice.
 */
export interface LiveMoving {
  /** @returns Why the instance cannot move while it runs as it is. Undefined: it can. */
  liveObstacle(spec: InstanceSpec): string | undefined;
  /** Sends the instance while it runs. Resolves when all is sent and it stands still; on failure it runs on. */
  sendLive(spec: InstanceSpec, connect: LiveConnect, order: LiveOrder): Promise<void>;
  /** As `start`, with memory and disks from the other end. The instance stands still when this resolves. */
  receiveLive(spec: InstanceSpec, accept: LiveConnect, signal: AbortSignal): Promise<void>;
  /**
   * Copies the volume of a running instance to that of `after`, on this member. When this resolves, the instance is paused and both
   * volumes are equal. `resumeLocally` then chooses one and resumes it. @throws Fault; `resumeLocally` has to be called then, too
   */
  copyLive(spec: InstanceSpec, after: InstanceSpec, order: LiveOrder): Promise<void>;
  /** From now on it runs here, whichever end this is, also after a crash of the daemon. Safe to repeat. @returns Undefined: it ended. */
  resumeLocally(spec: InstanceSpec): Promise<InstanceHandle | undefined>;
  /** It runs at the other end, and is gone here with everything but its volume. Safe to repeat. */
  endLocally(ref: InstanceRef): Promise<void>;
}

export const canMoveLive = (driver: InstanceDriver): driver is InstanceDriver & LiveMoving => 'sendLive' in driver;
