import { Module } from '@nestjs/common';
import { MetadataController } from './metadata.controller.js';
import { DriversController } from './drivers.controller.js';

@Module({ controllers: [MetadataController, DriversController] })
export class MetadataModule {}
