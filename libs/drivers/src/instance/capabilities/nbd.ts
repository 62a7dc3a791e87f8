import type { Duplex } from 'node:stream';
import type { StorageVolumeBitmap, StorageVolumeBitmapsPost } from '@incus/api/instances/bitmap.js';
import type { ConnectOptions } from '../../host/sockets/unix-connection.js';
import type { InstanceDriver } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

/** An NBD server that only the daemon can reach. */
export interface NbdServer {
  connect(options?: Pick<ConnectOptions, 'reusesBuffer'>): Promise<Duplex>;
  /** Ends all connections and removes everything that the server needed. @throws Fault, also when the server had to end early */
  close(): Promise<void>;
}

export interface NbdExport {
  /** The name of the disk device. */
  readonly device: string;
  /** The export name that clients ask for; empty for the default export. */
  readonly name: string;
}

/** Block access to disks by NBD, and dirty bitmaps on the disks of running VMs. */
export interface NbdAccess<Spec extends InstanceSpec = InstanceSpec> {
  /** Serves a raw disk that no VM uses, for one connection. */
  serveDisk(path: string, isWritable: boolean): Promise<NbdServer>;
  /**
   * Serves a read-only, point-in-time view of the disks of a running VM, with their bitmaps. Devices that are not disks of the VM are left
   * out. A VM has one server at a time: the caller closes one before it asks for the next.
   */
  serveSnapshot(spec: Spec, exports: readonly NbdExport[]): Promise<NbdServer>;
  bitmaps(spec: Spec, device: string): Promise<StorageVolumeBitmap[]>;
  addBitmap(spec: Spec, device: string, bitmap: Omit<StorageVolumeBitmapsPost, 'persistent'>): Promise<void>;
  removeBitmap(spec: Spec, device: string, name: string): Promise<void>;
}

export const hasNbd = (driver: InstanceDriver): driver is InstanceDriver & { readonly nbd: NbdAccess } => 'nbd' in driver;
