import { Module } from '@nestjs/common';
import { ImageUploadService } from '../images/image-upload.service.js';
import { ImagesModule } from '../images/images.module.js';
import { OperationsModule } from '../../core/operations/operations.module.js';
import { StorageModule } from '../../storage/storage.module.js';
import { InstancesModule } from '../instances.module.js';
import { ImagePostService } from './image-post.service.js';
import { ImagePostsController } from './image-posts.controller.js';
import { ImagePublishService } from './image-publish.service.js';
import { ImagePullService } from '../images/remote/image-pull.service.js';
import { ImageCopyService } from '../images/image-copy.service.js';
import { PublishForwarder } from './publish-forwarder.js';

/** `POST /1.0/images`. It depends on instances, because it publishes them; the rest of the image API does not. */
@Module({
  imports: [OperationsModule, ImagesModule, InstancesModule, StorageModule],
  controllers: [ImagePostsController],
  providers: [ImageCopyService, ImagePostService, ImagePullService, PublishForwarder, ImagePublishService, ImageUploadService],
  exports: [ImageUploadService],
})
export class PublishModule {}
