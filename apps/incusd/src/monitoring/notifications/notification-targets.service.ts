import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type {
  NotificationItem,
  NotificationTarget,
  NotificationTargetPut,
  NotificationTargetsPost,
} from '@incus/api/cluster/notification-target.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  deleteNotificationTarget,
  getNotificationTarget,
  insertNotificationTarget,
  listNotificationTargets,
  type NotificationTargetRecord,
  recordDelivery,
  updateNotificationTarget,
} from '@incus/db/repositories/server/notification-targets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { LifecycleVerb } from '@incus/api/server/lifecycle-actions.js';
import type { Caller } from '../../core/access/caller.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { StoreOf } from '../../core/store.port.js';
import { NotificationSender } from './notification-sender.js';
import { checkedSettings, typeOf } from './target-config.js';

export const COLLECTION = 'x-notification-targets';

/** The targets that the cluster knows. Their secrets never leave the daemon. */
@Injectable()
export class NotificationTargetsService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(NotificationSender) private readonly sender: NotificationSender,
  ) {}

  async list(): Promise<NotificationTarget[]> {
    return (await this.store.read(listNotificationTargets)).map(render);
  }

  async get(name: string): Promise<NotificationTarget> {
    return render(await this.store.read((view) => getNotificationTarget(view, name)));
  }

  async create(caller: Caller, post: NotificationTargetsPost): Promise<void> {
    const { name, description } = post;
    if (!/^[A-Za-z0-9][\w.-]{0,62}$/.test(name))
      throw invalid(
        `Invalid target name ${quote(name)}: use 1 to 63 letters, digits, dots, hyphens and underscores, and begin with a letter or digit`,
      );
    const type = typeOf(post.type);
    const settings = checkedSettings(type, post);
    await this.store.transaction(async (tx) => {
      insertNotificationTarget(tx, { name, type, description, ...settings });
      tx.emit(eventOf(caller, 'created', name));
    });
  }

  /** @param change May refuse (ETag). */
  async update(caller: Caller, name: string, change: (current: NotificationTarget) => NotificationTargetPut): Promise<void> {
    await this.store.transaction(async (tx) => {
      const before = getNotificationTarget(tx, name);
      const { description, config, secrets } = change(render(before));
      // One request can then remove a login, although no client can read the password.
      const kept = config['username'] ? before.secrets : { ...before.secrets, password: '' };
      updateNotificationTarget(tx, {
        ...before,
        description,
        ...checkedSettings(before.type, { config, secrets: { ...kept, ...secrets } }),
      });
      tx.emit(eventOf(caller, 'updated', name));
    });
  }

  async remove(caller: Caller, name: string): Promise<void> {
    await this.store.transaction(async (tx) => {
      deleteNotificationTarget(tx, getNotificationTarget(tx, name).id);
      tx.emit(eventOf(caller, 'deleted', name));
    });
  }

  /** Sends a message from this member. @throws Fault `invalid` with the reason unless every recipient has it */
  async test(caller: Caller, name: string): Promise<void> {
    const target = await this.store.read((view) => getNotificationTarget(view, name));
    const item: NotificationItem = {
      ...{ state: 'test', check: 'test', severity: 'warning', member: '', entity_url: '', advice: '', commands: [] },
      message: `Notifications reach the target ${quote(name)}`,
    };
    const { error } = await this.sender.send(target, [item], randomUUID(), caller.signal);
    if (error !== '') throw invalid(`Could not send a notification to ${quote(name)}: ${error}`);
    if (target.error === '') return;
    await this.store.transaction(async (tx) => recordDelivery(tx, target.id, { ...getNotificationTarget(tx, name), error: '' }));
  }
}

const eventOf = (caller: Caller, action: LifecycleVerb<'x-notification-target'>, name: string) =>
  lifecycleEvent(caller, { action: `x-notification-target-${action}`, path: [COLLECTION, name], name });

const render = ({ name, type, description, config, secrets, error }: NotificationTargetRecord): NotificationTarget => ({
  ...{ name, type, description, config, error },
  secret_names: Object.keys(secrets).sort(),
});
