/** Imports of VMs and containers from Proxmox, VMware and VirtualBox: the extension `x_guest_import`. */
import type { ConfigMap, DevicesMap } from '../values/config-map.js';

/** `changed`: the instance has something similar. `omitted`: it lacks the item. `unneeded`: the guest loses nothing without it. */
export type ImportOutcome = 'mapped' | 'changed' | 'omitted' | 'unneeded';

export interface ImportItem {
  /** Settings of the source, a line for each device or section. */
  readonly source: string;
  readonly outcome: ImportOutcome;
  /** What the instance gets, or why it gets nothing. */
  readonly result: string;
}

export interface ImportedInstance {
  readonly name: string;
  readonly type: 'container' | 'virtual-machine';
  /** Only in a plan. */
  readonly config?: ConfigMap;
  readonly devices?: DevicesMap;
  /** The networks of the source, for `X-Incus-networks`. */
  readonly source_networks: readonly string[];
  /** Every item of the source is in one of these. */
  readonly items: readonly ImportItem[];
}

/** The reply of `POST /1.0/x-plans/import`, and `x_import` in the metadata of the import's operation. */
export interface ImportReport {
  readonly instances: readonly ImportedInstance[];
}

/** A plan needs only the beginning of a file. If that has no description, the error begins with this. */
export const NO_DESCRIPTION = 'The file has no description of a VM or container from Proxmox, VMware or VirtualBox';

/** A description is almost always within so many bytes of a file. */
export const DESCRIPTION_BYTES = 8 * 1024 * 1024;
