import { join } from 'node:path';
import { Injectable } from '@nestjs/common';
import type { EventLogging } from '@incus/api/server/event.js';
import { launchAttached } from '@incus/drivers/host/helpers/launch.js';
import { type AttachedRun, Helper } from '@incus/drivers/host/helpers/supervisor.js';
import { SESSION } from '@incus/drivers/host/programs/process.js';
import { Settings } from '../config/settings.js';
import { type EventHub, EventHubOf } from './event-hub.js';

/** OVN's words for levels, and those of our events. */
const LEVELS: Readonly<Record<string, string>> = { dbg: 'debug', info: 'info', warn: 'warning', err: 'error', emer: 'error' };

/**
 * What OVN says when a rule of a network ACL matches, as an event.
 *
 * @param line Syslog of OVN: `<29> ovs|ovn-controller|00017|acl_log(…)|INFO|name="…"`, where the second field may be missing.
 * @returns Undefined for everything else it logs.
 */
export function aclEvent(line: string): EventLogging | undefined {
  const fields = line.split('|');
  const application = fields.length > 5 ? fields[1] : undefined;
  const [sequence = '', module = '', level = '', ...message] = fields.slice(application === undefined ? 1 : 2);
  if (message.length === 0 || !module.startsWith('acl_log')) return undefined;
  const context = { ...(application === undefined ? {} : { application }), sequence };
  return { level: LEVELS[level.toLowerCase()] ?? 'info', message: message.join('|'), context };
}

/** The socket of `core.syslog_socket`, at which OVN on this host can tell of the rules it applies. */
@Injectable()
export class SyslogListener {
  private readonly receiver = new Helper({ kind: 'syslog', start: () => this.open() });

  constructor(
    @Settings private readonly settings: Settings,
    @EventHubOf private readonly events: EventHub,
  ) {}

  async listen(isWanted: boolean): Promise<void> {
    await (isWanted ? this.receiver.ensure() : this.receiver.stop());
  }

  /** The receiver prints an empty line when the socket exists, and then each datagram as a line. */
  private open(): Promise<AttachedRun> {
    const { sidecar, dir } = this.settings.paths;
    const path = join(dir, 'syslog.socket');
    const hear = (line: string): void => {
      const event = aclEvent(line);
      if (event !== undefined) this.events.publish('network-acl', '', event);
    };
    return launchAttached([sidecar, 'datagrams', path], SESSION, hear, `Failed listening on ${path}`);
  }
}
