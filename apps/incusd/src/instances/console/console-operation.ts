import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { OperationsService } from '../../core/operations/operations.service.js';
import type { SecretSockets } from '../../core/operations/secret-sockets.js';
import { resourcesOf } from '../core/instance-resources.js';

type Begun = Parameters<OperationsService['begin']>[1];

/** The operation of a text or VGA console. Clients connect to its websockets with its secrets. */
export const consoleOperation = (instance: InstanceRecord, sockets: SecretSockets<'0' | 'control'>, run: Begun['run']): Begun => ({
  class: 'websocket',
  description: 'Showing console',
  project: instance.project,
  resources: resourcesOf(instance),
  metadata: { fds: sockets.secrets },
  cancellable: true,
  connect: (secret, accept) => sockets.connect(secret, accept),
  onlyForItsCaller: true,
  run,
});
