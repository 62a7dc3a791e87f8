/** `POST /1.0/x-protection` sets instances up for a failover, or ends that. `POST /1.0/x-protection/x-plan` says what it would change. */

export const FILE_PORTS_EXTENSION = 'x_file_ports';

export interface ProtectionPost {
  /**
   * `enable` or `disable`. With the extension `x_file_ports` also `limit-ports`, for a `stack`: of the ports that its files have opened,
   * only `ports` of `address` stay.
   */
  readonly action: string;
  /** One name that no instance has stands for the stack of that name. */
  readonly instances: readonly string[];
  /** Instead of `instances`. The stack gets the keys. Extension `x_stack_policy`, as the next four. */
  readonly stack?: string;
  /** The service that `address` leads to. Empty: the one that starts last. */
  readonly service?: string;
  /** For `backups.repository` and `backups.schedule`. Empty: what is set, or else the only repository and `@daily`. */
  readonly repository?: string;
  readonly schedule?: string;
  readonly no_backups?: boolean;
  /** Only backups, as on a single server. */
  readonly no_replicas?: boolean;
  /** For `replication.members` and `replication.interval`. Empty: what an instance has stays, and the server chooses the rest. */
  readonly members: string;
  readonly interval: string;
  /** A floating address. With `enable` it leads to the first instance. With `disable` it no longer leads to any of them. */
  readonly address: string;
  /** Of that address, each as `PORT[:TARGET_PORT][/udp]`. */
  readonly ports: readonly string[];
  /** The ports are those of the stack's files, so `limit-ports` can close them. */
  readonly from_file?: boolean;
}

export interface ProtectionPlan {
  /** One sentence for each, in their order. Empty: there is nothing to do. */
  readonly changes: readonly string[];
  readonly notes: readonly string[];
}
