import { Inject, Injectable } from '@nestjs/common';
import { type HostInterface, hostInterfaces, hostInterfaceType } from '@incus/drivers/network/links/host-interfaces.js';
import { SWITCH_INTERFACES } from '@incus/drivers/network/links/switch-interfaces.js';
import { OpenVSwitch } from '@incus/drivers/ovsdb/open-vswitch.js';
import { Log } from '../../core/log.js';
import { OvnSettings } from '../ovn/ovn-settings.js';

/** Lists the host's unmanaged interfaces. Bridges of Open vSwitch can only be recognized through its database. */
@Injectable()
export class UnmanagedInterfaces {
  constructor(
    @Inject(OvnSettings) private readonly ovn: OvnSettings,
    @Log private readonly log: Log,
  ) {}

  async list(): Promise<HostInterface[]> {
    const all = await hostInterfaces();
    if (!all.some(({ name }) => SWITCH_INTERFACES.includes(name))) return all;
    const bridges = await this.bridges();
    return all.map((one) => (bridges.includes(one.name) ? { ...one, type: 'bridge' } : one));
  }

  /** Undefined: there is no such interface. */
  async typeOf(name: string): Promise<HostInterface['type'] | undefined> {
    const type = await hostInterfaceType(name);
    return type === 'unknown' ? (await this.list()).find((one) => one.name === name)?.type : type;
  }

  private async bridges(): Promise<string[]> {
    try {
      return await new OpenVSwitch(this.ovn.openVSwitch()).bridges();
    } catch (error) {
      this.log.warn({ err: error }, 'could not list the bridges of Open vSwitch');
      return [];
    }
  }
}
