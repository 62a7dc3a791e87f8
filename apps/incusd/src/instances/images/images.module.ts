import { Module } from '@nestjs/common';
import { OperationsModule } from '../../core/operations/operations.module.js';
import { StorageModule } from '../../storage/storage.module.js';
import { ImageAliasesService } from './image-aliases.service.js';
import { ImageCatalogController } from './image-catalog.controller.js';
import { ImageCatalogService } from './remote/image-catalog.service.js';
import { ImageFetcher } from './image-fetcher.js';
import { ImageRefreshController } from './image-refresh.controller.js';
import { ImagePartsController } from './image-parts.controller.js';
import { ImageFileStore } from './image-files.js';
import { ImageIntake } from './image-intake.js';
import { ImageSource } from './image-source.port.js';
import { ImageSourceService } from './image-source.service.js';
import { ImageTokens } from './image-tokens.js';
import { ImageSweeper } from './image-sweeper.js';
import { ImagesService } from './images.service.js';
import { ImageReplication } from './image-replication.js';
import { ImageRemoval } from './image-removal.js';
import { ImageRefreshScheduler } from './remote/image-refresh-scheduler.js';
import { RemoteServers } from './remote/remote-servers.js';
import { ImageRefreshService } from './remote/image-refresh.service.js';
import { ImagePushService } from './remote/image-push.service.js';
import { ImageLocations } from './remote/image-locations.js';
import { ImageDownloads } from './remote/image-downloads.service.js';
import { ArchiveImport } from './archive-import.js';

/** The images themselves. New ones are made in `instances/publish/`, because that publishes instances, which are made from images. */
@Module({
  imports: [OperationsModule, StorageModule],
  controllers: [ImageCatalogController, ImagePartsController, ImageRefreshController],
  providers: [
    ArchiveImport,
    ImageAliasesService,
    ImageCatalogService,
    ImageFetcher,
    ImageFileStore,
    ImageIntake,
    ImageSourceService,
    ImageTokens,
    ImageSweeper,
    ImageDownloads,
    ImageLocations,
    ImagePushService,
    ImageRefreshScheduler,
    ImageRefreshService,
    RemoteServers,
    ImageRemoval,
    ImageReplication,
    ImagesService,
    { provide: ImageSource.token, useExisting: ImageSourceService },
  ],
  exports: [
    ArchiveImport,
    ImageAliasesService,
    ImageDownloads,
    ImageFetcher,
    ImageFileStore,
    ImageIntake,
    ImageLocations,
    ImagePushService,
    ImageRefreshService,
    ImageReplication,
    ImageTokens,
    ImageSweeper,
    ImagesService,
    ImageSource.token,
    RemoteServers,
  ],
})
export class ImagesModule {}
