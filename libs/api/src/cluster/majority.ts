/** How the refusal of a read begins that no majority of the cluster's members answers for. Clients know it by that. */
export const CLUSTER_NOT_ASKED = 'The cluster is unavailable';

export const saysNoMajority = (message: string): boolean => message.includes(CLUSTER_NOT_ASKED);
