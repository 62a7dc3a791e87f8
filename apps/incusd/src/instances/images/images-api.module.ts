import { Module } from '@nestjs/common';
import { OperationsModule } from '../../core/operations/operations.module.js';
import { StorageModule } from '../../storage/storage.module.js';
import { ImageAliasesController } from './image-aliases.controller.js';
import { ImageExportController } from './image-export.controller.js';
import { ImageExportService } from './image-export.service.js';
import { ImagesController } from './images.controller.js';
import { ImagesModule } from './images.module.js';

/** `/1.0/images`. */
@Module({
  imports: [OperationsModule, ImagesModule, StorageModule],
  controllers: [ImageAliasesController, ImageExportController, ImagesController],
  providers: [ImageExportService],
  exports: [ImageExportService],
})
export class ImagesApiModule {}
