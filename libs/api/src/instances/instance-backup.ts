/** `/1.0/instances/{name}/backups`. Fields are in the order of the contract. */

export interface InstanceBackupsPost {
  name: string;
  expires_at: string;
  instance_only: boolean;
  optimized_storage: boolean;
  compression_algorithm: string;
}

export interface InstanceBackup {
  name: string;
  created_at: string;
  expires_at: string;
  instance_only: boolean;
  optimized_storage: boolean;
}

export interface InstanceBackupPost {
  name: string;
}
