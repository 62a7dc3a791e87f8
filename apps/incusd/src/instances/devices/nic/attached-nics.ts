import type { DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse } from '@incus/api/values/go-text.js';
import { type DeviceEntry, interfaces } from '../../core/instance-spec.js';

/** Interfaces that the host gives the instance. Nested ones are VLANs that the guest makes: only OVN has a port for them. */
export const attachedNics = (devices: DevicesMap): DeviceEntry[] =>
  interfaces(devices).filter(([, nic]) => !nic['nested'] && !isFalse(nic['attached']));
