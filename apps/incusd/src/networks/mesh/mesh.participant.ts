import type { Participant } from '../../core/changes/participant.js';

/** The addresses of NICs on mesh networks, and the status of backends. The store's rule in `port-rule.ts` makes the ports follow. */
export const MESH_PORTS: Participant = {
  tables: ['mesh_ports', 'mesh_backends'],
  instance: {
    rename: { follow: 'The ports get the new DNS name in the same transaction' },
    move: { follow: 'The ports keep their addresses, and the new member reports the status of a backend' },
    copy: { ignore: 'A copy gets ports of its own' },
    restore: { follow: 'NICs that the snapshot has too keep their addresses' },
    delete: { follow: 'The rows go with the instance' },
  },
  volume: 'Volumes have no NICs',
};
