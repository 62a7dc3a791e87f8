import type { Instance } from '@incus/api/instances/instance.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { useSession } from '../../../api/session.js';
import type { DeviceOwner } from '../../../editor/hardware/device-owner.js';
import { projectFlag } from '../../../text/commands.js';
import { instanceUrl } from '../power.js';

export function useDeviceOwner(instance: Instance): DeviceOwner {
  const { server_clustered: isClustered } = useSession().server.environment;
  const { name, project, type, devices, expanded_devices: expandedDevices = {}, expanded_config: config = {} } = instance;
  return {
    url: instanceUrl(instance),
    devices,
    instance: {
      name,
      project,
      type,
      expandedDevices,
      migratesLive: isClustered && type === 'virtual-machine' && isTrue(config['migration.stateful']),
      member: isClustered ? instance.location : undefined,
    },
    command: (verb) => ['config', 'device', verb, projectFlag(project), name],
  };
}
