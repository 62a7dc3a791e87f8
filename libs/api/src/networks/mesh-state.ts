/**
 * The state of mesh networks and floating addresses, for administrators. Extension `x_mesh_state`.
 *
 * | Route | Does |
 * |---|---|
 * | `GET /1.0/x-health/meshes` | Probes the tunnels, and lists a {@link MeshEnd} for each network and each member that has it up |
 * | `GET /1.0/x-floating-addresses` | Lists the {@link FloatingAddress}es that a member holds |
 */

/** What a member answers: nothing, only outside the tunnel, only small packets, or all. */
export type MeshReach = 'none' | 'underlay' | 'small' | 'full';

export interface MeshEnd {
  project: string;
  network: string;
  /** Empty on a single server. */
  member: string;
  /** The member's tunnel address. Empty if it has announced none. */
  endpoint: string;
  /** The UDP port of the tunnels. */
  port: number;
  mtu: number;
  /** By the names of the other members. It lacks those that were not probed. */
  reaches: Record<string, MeshReach>;
  /** Why the member could not probe. */
  probe_error: string;
}

export interface FloatingAddress {
  address: string;
  /** Empty on a single server. */
  member: string;
  /** The holder's interface. Empty for an address that is only announced by BGP. */
  interface: string;
}
