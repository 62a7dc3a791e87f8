import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { View } from '../../store/store.js';
import { configJson, DEVICE_TYPES, parseConfig } from '../core/config-rows.js';

/** A proxy device of an instance that is meant to run. */
export interface PortClaim {
  readonly instanceId: number;
  readonly member: string;
  readonly device: ConfigMap;
}

const PROXY = DEVICE_TYPES.indexOf('proxy');

/** A device of a profile counts unless the instance or a later profile has one of its name. */
const CLAIMS = `WITH proxies (instance_id, options) AS (
    SELECT d.instance_id, ${configJson('instances_devices_config', 'instance_device_id', 'd.id')}
    FROM instances_devices d WHERE d.type = ${PROXY}
    UNION ALL
    SELECT ip.instance_id, ${configJson('profiles_devices_config', 'profile_device_id', 'd.id')}
    FROM profiles_devices d JOIN instances_profiles ip ON ip.profile_id = d.profile_id WHERE d.type = ${PROXY}
      AND NOT EXISTS (SELECT 1 FROM instances_devices own WHERE own.instance_id = ip.instance_id AND own.name = d.name)
      AND NOT EXISTS (SELECT 1 FROM instances_profiles later JOIN profiles_devices other ON other.profile_id = later.profile_id
        WHERE later.instance_id = ip.instance_id AND later.apply_order > ip.apply_order AND other.name = d.name))
  SELECT i.id AS instanceId, n.name AS member, options FROM proxies
  JOIN instances i ON i.id = proxies.instance_id JOIN nodes n ON n.id = i.node_id
  JOIN instances_config c ON c.instance_id = i.id AND c.key = 'volatile.last_state.power' AND c.value = 'RUNNING'
  ORDER BY i.id, options`;

/** They are read from the devices, so no rename, move or restore has to update them. */
export const listPortClaims = (view: View): PortClaim[] =>
  view
    .all<Omit<PortClaim, 'device'> & { options: string }>(CLAIMS)
    .map(({ options, ...claim }) => ({ ...claim, device: { ...parseConfig(options), type: 'proxy' } }));
