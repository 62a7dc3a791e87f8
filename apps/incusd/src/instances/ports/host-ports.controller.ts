import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import { HostPorts } from './host-ports.service.js';

@Controller()
export class HostPortsController {
  constructor(@Inject(HostPorts) private readonly ports: HostPorts) {}

  @Serves('hostPorts')
  async list(): Promise<AnswerTo<'hostPorts'>> {
    return sync(await this.ports.here());
  }
}
