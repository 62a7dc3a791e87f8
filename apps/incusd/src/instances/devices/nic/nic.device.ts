import type { DeviceKind } from '@incus/api/devices/device-kinds.js';
import type { DeviceType, OptionsByKind } from '../device-type.js';
import { refuseConflictingChange, refuseConflictingStart, validateNics } from './nic-checks.js';
import { NicHandler } from './nic-handler.js';
import { NicSpecs } from './nic-specs.js';
import { clearedHostNames, isStaleNicKey, missingNicKeys } from './nic-volatile.js';
import { outdatedNics, requireNetworksOfExternals } from './outdated-nics.js';

const KINDS: readonly DeviceKind[] = [
  ...(['nic-bridged', 'nic-p2p', 'nic-macvlan', 'nic-ovn', 'nic-routed', 'nic-physical', 'nic-sriov'] as const),
  ...(['infiniband-physical', 'infiniband-sriov'] as const),
];
const UNSUPPORTED: OptionsByKind = { 'nic-ovn': ['acceleration'] };

/** Ethernet and InfiniBand NICs. */
export const NIC_DEVICE: DeviceType = {
  kinds: { container: [...KINDS, 'nic-ipvlan'], 'virtual-machine': KINDS },
  unsupportedOptions: { container: UNSUPPORTED, 'virtual-machine': UNSUPPORTED },
  validate: validateNics,
  admit(view, request) {
    requireNetworksOfExternals(view, request);
    refuseConflictingChange(view, request);
  },
  outdated: outdatedNics,
  checkStart: refuseConflictingStart,
  missingVolatile: missingNicKeys,
  isStaleVolatile: isStaleNicKey,
  keysAfterStop: clearedHostNames,
  handler: ({ store, networks, settings }) => new NicHandler(store, networks, new NicSpecs(networks, settings)),
};
