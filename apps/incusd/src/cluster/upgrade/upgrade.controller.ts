import { Controller, Get, Inject, Post } from '@nestjs/common';
import { type Reply, sync } from '../../core/http/reply.js';
import { UpgradeRunner } from './upgrade-runner.js';
import { UpgradeService } from './upgrade.service.js';

/** `/1.0/x-upgrade`. The client leads a rolling upgrade, because every daemon restarts during it. */
@Controller('1.0/x-upgrade')
export class UpgradeController {
  constructor(
    @Inject(UpgradeService) private readonly upgrades: UpgradeService,
    @Inject(UpgradeRunner) private readonly runner: UpgradeRunner,
  ) {}

  @Get()
  async state(): Promise<Reply> {
    return sync(await this.upgrades.state());
  }

  @Post('finalize')
  async finalize(): Promise<Reply> {
    await this.upgrades.finalize();
    return sync();
  }

  @Get('command')
  async command(): Promise<Reply> {
    return sync(await this.runner.state());
  }

  @Post('command')
  async run(): Promise<Reply> {
    await this.runner.start();
    return sync();
  }
}
