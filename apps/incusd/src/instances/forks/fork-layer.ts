/** The keys and devices that a fork gets from its parent. */
import { isDeepStrictEqual } from 'node:util';
import { withoutIdentity } from '@incus/api/server/copy-rules.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { expand, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Layer } from '../create/new-instance-planner.js';
import { copiedConfig } from '../migration/copy/copy-source.js';

/** These keys of instances and volumes preserve the original, name it, or make it part of a stack. */
const OF_ORIGINAL =
  /^(backups|replication|snapshots|user\.apply|user\.compose|user\.fork)\.|^(oci\.hostname|security\.(protection\.delete|shared))$/;

/** For those of them that a profile sets. */
const TURNED_OFF: ConfigMap = {
  'backups.drill.schedule': '@never',
  'backups.schedule': '@never',
  'security.protection.delete': 'false',
  'snapshots.schedule': '@never',
};

export const forkedConfig = (config: ConfigMap): ConfigMap =>
  Object.fromEntries(Object.entries(config).filter(([key]) => !OF_ORIGINAL.test(key)));

export function forkedLayer(parent: InstanceRecord): Layer {
  const profiles = expand({ config: {}, devices: {} }, parent.profileContents);
  const whole = { config: copiedConfig(parent.config), devices: parent.expandedDevices };
  const anonymous = withoutIdentity(whole, whole);
  const devices: DevicesMap = {};
  for (const [name, original] of Object.entries(whole.devices)) {
    const device = listensInside(original) ? original : anonymous.devices[name];
    if (device === undefined) {
      if (Object.hasOwn(profiles.devices, name)) devices[name] = { type: 'none' };
    } else if (Object.hasOwn(parent.devices, name) || !isDeepStrictEqual(device, { ...original })) devices[name] = device;
  }
  const turnedOff = Object.entries(TURNED_OFF).filter(([key]) => profiles.config[key]);
  return { config: { ...forkedConfig(anonymous.config), ...Object.fromEntries(turnedOff) }, devices };
}

/** Such a proxy takes no port of the host. */
const listensInside = ({ type, bind }: ConfigMap): boolean => type === 'proxy' && (bind || 'host') !== 'host';
