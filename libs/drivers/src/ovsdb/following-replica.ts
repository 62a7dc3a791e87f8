import { OvsdbReplica, type ReplicaOptions } from './ovsdb-replica.js';

/** @param onChange Called for each change after the initial load, and when the connection is lost. */
export function followingReplica(options: Omit<ReplicaOptions, 'onChange'>, onChange: () => void): OvsdbReplica {
  let isRead = false;
  const replica = new OvsdbReplica({
    ...options,
    onChange: () => {
      if (isRead) onChange();
      isRead = replica.isConnected;
    },
  });
  return replica;
}
