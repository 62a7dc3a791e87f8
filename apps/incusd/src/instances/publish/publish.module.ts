import { Module } from '@nestjs/common';
import { ImageUploadService } from '../../images/image-upload.service.js';
import { ImagesModule } from '../../images/images.module.js';
import { OperationsModule } from '../../operations/operations.module.js';
import { StorageModule } from '../../storage/storage.module.js';
import { InstancesModule } from '../instances.module.js';
import { ImagePostService } from './image-post.service.js';
import { ImagePostsController } from './image-posts.controller.js';
import { ImagePublishService } from './image-publish.service.js';

/** `POST /1.0/images`. It depends on instances, because it publishes them; the rest of the image API does not. */
@Module({
  imports: [OperationsModule, ImagesModule, InstancesModule, StorageModule],
  controllers: [ImagePostsController],
  providers: [ImagePostService, ImagePublishService, ImageUploadService],
})
export class PublishModule {}
