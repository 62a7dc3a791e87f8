import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { InstanceDriver } from '../driver.js';
import type { InstanceSpec, VmSpec } from '../spec/instance-spec.js';

/** The process inside an instance that opened a connection. */
export interface Guest {
  readonly instanceId: number;
  /** The instance's init process at that time. It identifies one run of the instance. */
  readonly initPid: number;
  /** The process is root of the instance itself, not of a nested container. */
  readonly isRoot: boolean;
}

/** Ability to identify the instance from which a Unix socket connection comes. */
export interface GuestRecognizing {
  /** @returns Undefined for every process that is in no instance of this driver. */
  guestOf(connection: Socket): Guest | undefined;
}

export const canRecognizeGuests = (driver: InstanceDriver): driver is InstanceDriver & GuestRecognizing => 'guestOf' in driver;

/** An event of the guest API. */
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

/** Ability to serve the guest API to VMs, which cannot reach a Unix socket of the host. */
export interface GuestConnecting {
  /** @returns A function that closes all connections and stops listening. */
  listenToGuests(serving: GuestServing): Promise<() => Promise<void>>;
  /** Does nothing if the guest has no running agent. */
  notifyGuest(spec: InstanceSpec, event: GuestEvent): Promise<void>;
}

export const canConnectGuests = (driver: InstanceDriver): driver is InstanceDriver & GuestConnecting => 'listenToGuests' in driver;
