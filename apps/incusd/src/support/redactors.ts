import { Inject, Injectable } from '@nestjs/common';
import { listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { allConfigEntries, type ConfigEntry } from '@incus/db/repositories/core/config-values.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { ServerConfigService } from '../server/server-config.service.js';
import { StoreOf } from '../store.port.js';
import { KnownSecrets } from './known-secrets.js';
import { Redactor } from './redactor.js';

/** Makes a redactor that knows the secrets in the cluster's database and in this member's own configuration. */
@Injectable()
export class Redactors {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ServerConfigService) private readonly serverConfig: ServerConfigService,
  ) {}

  make(): Redactor {
    // Whatever its name, each secret of a repository counts as a password.
    const ofRepositories = this.store
      .readNow(listBackupRepositories)
      .flatMap(({ secrets }) => Object.values(secrets).map((value): ConfigEntry => ['password', value]));
    return new Redactor(
      new KnownSecrets([...this.store.readNow(allConfigEntries), ...ofRepositories, ...Object.entries(this.serverConfig.config())]),
    );
  }
}
