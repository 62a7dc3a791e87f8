import { Controller, Get, Inject } from '@nestjs/common';
import { type Reply, sync } from '../../http/reply.js';
import { DoctorService } from './doctor.service.js';

/** `/1.0/x-doctor`: what this host can do and what it lacks. */
@Controller('1.0/x-doctor')
export class DoctorController {
  constructor(@Inject(DoctorService) private readonly doctor: DoctorService) {}

  @Get()
  async get(): Promise<Reply> {
    return sync(await this.doctor.checks());
  }
}
