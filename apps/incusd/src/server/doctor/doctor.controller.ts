import { Controller, Get, Inject } from '@nestjs/common';
import { type Reply, sync } from '../../core/http/reply.js';
import { QueryOf } from '../../core/http/request.js';
import { DoctorService } from './doctor.service.js';

/** `/1.0/x-doctor`: what this host can do and what it lacks. */
@Controller('1.0/x-doctor')
export class DoctorController {
  constructor(@Inject(DoctorService) private readonly doctor: DoctorService) {}

  @Get()
  async get(@QueryOf query: URLSearchParams): Promise<Reply> {
    const name = query.get('check');
    return sync(await (name ? this.doctor.check(name) : this.doctor.checks({ withTrial: true })));
  }
}
