import { Controller, Get, Inject } from '@nestjs/common';
import { readHostNics } from '@incus/drivers/host/resources/host-nics.js';
import { Settings } from '../../core/config/settings.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { readDaemonLog } from './daemon-log.js';
import { HostDisksService } from './host-disks.service.js';

/** `/1.0/x-host`, for administrators only: it shows the host, and names the objects of all projects. */
@Controller('1.0/x-host')
export class HostController {
  constructor(
    @Inject(HostDisksService) private readonly disks: HostDisksService,
    @Settings private readonly settings: Settings,
  ) {}

  @Get('disks')
  async listDisks(): Promise<Reply> {
    return sync(await this.disks.list());
  }

  @Get('smart')
  async smart(): Promise<Reply> {
    return sync(await this.disks.smart());
  }

  @Get('interfaces')
  async interfaces(): Promise<Reply> {
    return sync(await readHostNics());
  }

  @Get('log')
  async log(): Promise<Reply> {
    return sync(await readDaemonLog(this.settings.logFile));
  }
}
