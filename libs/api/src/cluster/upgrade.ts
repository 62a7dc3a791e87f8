/** `/1.0/x-upgrade`: rolling upgrades. Incus has nothing like it. */

export interface UpgradeState {
  /** The cluster's version. Members can go back to it. */
  release: string;
  /** The schema version of the database. */
  schema: number;
  /** `manual`: the schema step waits for `incus cluster upgrade --finalize`. */
  finalize: 'auto' | 'manual';
  members: UpgradeMember[];
}

export interface UpgradeMember {
  /** Empty for a server that is not clustered. */
  name: string;
  release: string;
  /** The newest schema version that the member knows. */
  schema: number;
  is_serving: boolean;
  is_leader: boolean;
  /** Changes when its daemon restarts. Empty until the member is heard. */
  boot: string;
}

/** `/1.0/x-upgrade/command`: the command that upgrades one member, and its last run since the host booted. */
export interface UpgradeCommand {
  /** Empty if the member has none. Only root on the member can set it. */
  command: string;
  status: 'never-run' | 'running' | 'succeeded' | 'failed';
  /** The end of what the last run printed. */
  output: string;
}
