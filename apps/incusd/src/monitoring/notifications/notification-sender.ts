import { createHash } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { NotificationItem, NotificationType } from '@incus/api/cluster/notification-target.js';
import type { NotificationTargetRecord } from '@incus/db/repositories/server/notification-targets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { serviceClient } from '../../core/config/outgoing-calls.js';
import { Settings } from '../../core/config/settings.js';
import { truncated } from '../../core/events/targets/truncated.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import type { Channel } from './channels/channel.js';
import { email } from './channels/email.js';
import { ntfy, webhook } from './channels/web.js';

const CHANNELS: Readonly<Record<NotificationType, Channel>> = { email, ntfy, webhook };
const ERROR_BYTES = 500;
/** A mail server can stay within each of its time limits, and never finish. */
const PATIENCE_MS = 60_000;

export interface Outcome {
  /** At least one recipient has it. */
  readonly hasArrived: boolean;
  readonly error: string;
}

/** Sends one notification to one target. */
@Injectable()
export class NotificationSender {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Settings private readonly settings: Settings,
  ) {}

  /** Never throws. @param occasion Differs between notifications, and is the same for a retry. */
  async send(target: NotificationTargetRecord, items: NotificationItem[], occasion: string, stopping: AbortSignal): Promise<Outcome> {
    const { type, config, secrets } = target;
    const { hostName } = this.settings;
    const notification = { sender: this.thisMember.isClustered ? this.thisMember.name : hostName, items };
    const subjects = items.map(({ state, severity, check, member, entity_url }) => [state, severity, check, member, entity_url]);
    const identity = JSON.stringify([this.store.cluster, target.id, occasion, subjects]);
    const id = `notification_${createHash('sha256').update(identity).digest('hex').slice(0, 32)}`;
    const signal = AbortSignal.any([stopping, AbortSignal.timeout(PATIENCE_MS)]);
    try {
      const client = serviceClient(this.store, config['ca_cert']);
      return { hasArrived: true, error: await CHANNELS[type]({ config, secrets, notification, id, hostName, client, signal }) };
    } catch (error) {
      // A server may quote what it has refused.
      const reason = Object.values(secrets).reduce((text, secret) => text.replaceAll(secret, '[redacted]'), messageOf(error));
      return { hasArrived: false, error: truncated(reason.trim() || 'unknown error', ERROR_BYTES) };
    }
  }
}
