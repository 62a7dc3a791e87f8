import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { InstanceDriver } from '../driver.js';
import type { InstanceSpec, VmSpec } from '../spec/instance-spec.js';

/** Who made a connection from inside an instance. */
export interface Guest {
  readonly instanceId: number;
  /** Init process of the instance then: another run of it is another machine. */
  readonly initPid: number;
  /** It is root of the instance, not of one inside. */
  readonly isRoot: boolean;
}

/** Ability to tell from which instance a unix connection comes. */
export interface GuestRecognizing {
  /** @returns Undefined for every process that is in no instance of this driver. */
  guestOf(connection: Socket): Guest | undefined;
}

export const canRecognizeGuests = (driver: InstanceDriver): driver is InstanceDriver & GuestRecognizing => 'guestOf' in driver;

/** What programs in a guest hear of it. */
export interface GuestEvent {
  readonly type: 'config' | 'device';
  readonly timestamp: string;
  readonly metadata: unknown;
}

export interface GuestServing {
  /** @returns Undefined when no such instance runs. */
  readonly find: (key: string) => VmSpec | undefined;
  /** Gets each connection of a guest's agent; it speaks HTTP. */
  readonly serve: (key: string, connection: Duplex) => void;
}

/** Ability to connect guests with their host that are no processes of it. */
export interface GuestConnecting {
  /** @returns Ends all connections, and takes no more. */
  listenToGuests(serving: GuestServing): Promise<() => Promise<void>>;
  /** Does nothing where the guest has nobody to tell. */
  notifyGuest(spec: InstanceSpec, event: GuestEvent): Promise<void>;
}

export const canConnectGuests = (driver: InstanceDriver): driver is InstanceDriver & GuestConnecting => 'listenToGuests' in driver;
