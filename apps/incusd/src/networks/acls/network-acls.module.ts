import { Module } from '@nestjs/common';
import { PeerReconcilers } from '../../core/member/peer-reconcilers.js';
import { NetworksModule } from '../networks.module.js';
import { NetworkAclsController } from './network-acls.controller.js';
import { NetworkAclsService } from './network-acls.service.js';

@Module({
  imports: [NetworksModule],
  controllers: [NetworkAclsController],
  providers: [PeerReconcilers, NetworkAclsService],
  exports: [NetworkAclsService],
})
export class NetworkAclsModule {}
