/** How the refusal of a read begins that no majority of the cluster's members answers for. Clients know it by that. */
export const CLUSTER_NOT_ASKED = 'The cluster is unavailable';
/** As servers up to 0.1.0 begin it. */
const FORMERLY = 'The cluster cannot be asked now';

export const saysNoMajority = (message: string): boolean => message.includes(CLUSTER_NOT_ASKED) || message.includes(FORMERLY);
