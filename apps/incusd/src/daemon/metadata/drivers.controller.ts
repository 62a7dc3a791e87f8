import { Controller, Get } from '@nestjs/common';
import type { Drivers } from '@incus/api/server/drivers.js';
import { networkTypes } from '@incus/drivers/network/registry.js';
import { abilitiesOf, STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import { type Reply, sync } from '../../core/http/reply.js';

const describeDrivers = (): Drivers => ({
  storage: [...STORAGE_DRIVERS.values()]
    .map(({ name, guide }) => ({ name, ...guide, capabilities: abilitiesOf({ driver: name, config: {} }) }))
    .sort((a, b) => a.rank - b.rank),
  network: networkTypes().map(({ name, guide, capabilities: can }) => ({
    ...{ name, ...guide, routed_by: can.routedBy, can_be_uplink: can.canBeUplink, spans_members: can.spansMembers },
    ...{ in_projects: can.allowedInProjects, tunnels: can.portsInDatabase, load_balancers: can.loadBalancers },
    forwards: can.forwards?.scope ?? 'none',
  })),
});

@Controller('1.0/metadata/x-drivers')
export class DriversController {
  @Get()
  show(): Reply {
    return sync(describeDrivers());
  }
}
