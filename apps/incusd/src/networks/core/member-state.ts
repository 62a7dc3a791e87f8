import type { NetworkDbState, NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';

/** The state of a network on one member. Undefined if it is not defined there. */
export const stateOn = ({ members }: NetworkRecord, member: string): NetworkDbState | undefined =>
  members.find(({ name }) => name === member)?.state;

/** False while a member has not tried to create the network: changes then concern only the database. */
export const existsOn = (network: NetworkRecord, member: string): boolean => (stateOn(network, member) ?? 'pending') !== 'pending';
