import { HostLan, type Lan, NO_LAN } from '@incus/drivers/network/floating/lan.js';
import { Settings } from '../../core/config/settings.js';
import { port } from '../../core/port.js';

export const LanOf = port('Lan');

export const lanProvider = {
  provide: LanOf.token,
  inject: [Settings.token],
  useFactory: ({ fake, paths }: Settings): Lan => (fake ? NO_LAN : new HostLan(paths.sidecar, paths.run)),
};
