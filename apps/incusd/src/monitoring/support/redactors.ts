import { Inject, Injectable } from '@nestjs/common';
import { listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { allConfigEntries, type ConfigEntry } from '@incus/db/repositories/core/config-values.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { listNotificationTargets } from '@incus/db/repositories/server/notification-targets.repository.js';
import { ServerConfigService } from '../../server/server-config.service.js';
import { StoreOf } from '../../core/store.port.js';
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
    // Whatever its name, each secret of a repository or a notification target counts as a password.
    const writeOnly = this.store
      .readNow((view) => [...listBackupRepositories(view), ...listNotificationTargets(view)])
      .flatMap(({ secrets }) => Object.values(secrets).map((value): ConfigEntry => ['password', value]));
    return new Redactor(
      new KnownSecrets([...this.store.readNow(allConfigEntries), ...writeOnly, ...Object.entries(this.serverConfig.config())]),
    );
  }
}
