import { Inject, Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { until } from '../../core/deadline.js';
import { Log } from '../../core/log.js';
import { ServerConfigService } from '../../server/server-config.service.js';
import { StoreOf } from '../../core/store.port.js';
import { lacksVoters } from '../log/voter-choice.js';

/** The leader needs about a second for two promotions. It cannot promote a member that is offline. */
const PROMOTION_MS = 5_000;
const LOOK_MS = 10;

/** The last step of a join. Users expect a cluster of three to survive the loss of any member as soon as the third has joined. */
@Injectable()
export class JoinPromotions {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ServerConfigService) private readonly serverConfig: ServerConfigService,
    @Log private readonly log: Log,
  ) {}

  /** Waits for the leader to promote the missing voters. This server is a member by now, so a timeout does not fail the join. */
  async wait(): Promise<void> {
    const votersMax = Number(this.serverConfig.values().text('cluster.max_voters'));
    if (!(await until(() => !lacksVoters(this.store.log.status(), votersMax), PROMOTION_MS, LOOK_MS)))
      this.log.warn('joined a cluster that has too few voters: run "incus cluster list" to find the offline members');
  }
}
