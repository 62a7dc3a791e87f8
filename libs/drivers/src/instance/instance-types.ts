import type { InstanceType } from './spec/instance-spec.js';

/** What distinguishes the types of instances, for code that otherwise treats them alike. */
export interface InstanceTypeFacts {
  /**
   * The instance runs on the host's kernel: its ids are mapped to ids of the host, and the host writes into its files.
   * Otherwise it has a kernel and disks of its own, and the host owns everything outside of them.
   */
  readonly sharesKernel: boolean;
  /** The content type of its root volume. */
  readonly volumeContent: 'filesystem' | 'block';
}

export const INSTANCE_TYPES: Readonly<Record<InstanceType, InstanceTypeFacts>> = {
  container: { sharesKernel: true, volumeContent: 'filesystem' },
  'virtual-machine': { sharesKernel: false, volumeContent: 'block' },
};
