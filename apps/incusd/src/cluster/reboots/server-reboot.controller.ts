import { Controller, Inject, Post } from '@nestjs/common';
import { type Reply, sync } from '../../core/http/reply.js';
import { ServerReboot } from './server-reboot.js';

@Controller('1.0/x-host/reboot')
export class ServerRebootController {
  constructor(@Inject(ServerReboot) private readonly reboot: ServerReboot) {}

  @Post()
  async begin(): Promise<Reply> {
    await this.reboot.begin();
    return sync();
  }
}
