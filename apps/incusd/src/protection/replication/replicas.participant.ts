import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { replicasOf } from '@incus/db/repositories/replication/replicas.repository.js';
import { type Participant, effect } from '../../core/changes/participant.js';

const AT_NEXT_UPDATE = { follow: 'Replicas name it by ID. The next update brings them the change' };

export const REPLICAS: Participant = {
  tables: ['replicas', 'instances_failovers', 'lease_exemptions'],
  instance: {
    rename: AT_NEXT_UPDATE,
    move: { follow: 'A replica on the target becomes the instance, and the former volumes become a replica' },
    copy: { ignore: 'A copy that has the keys gets replicas of its own' },
    restore: AT_NEXT_UPDATE,
    delete: {
      follow: 'Each member removes its replica when the instance is gone',
      effects: (view, { object }) =>
        replicasOf(view, object.id)
          .filter(({ nodeId }) => nodeId !== object.nodeId)
          .map(({ nodeId }) => effect('delete', 'replica', object.name, `on member "${findNodeById(view, nodeId)?.name}"`)),
    },
  },
  volume: {
    rename: AT_NEXT_UPDATE,
    move: AT_NEXT_UPDATE,
    copy: { ignore: 'Only attached volumes are replicated' },
    restore: AT_NEXT_UPDATE,
    delete: { ignore: 'It has left the replicas when it was detached' },
  },
};
