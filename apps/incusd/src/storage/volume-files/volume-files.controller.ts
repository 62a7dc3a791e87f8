import { Controller, Inject } from '@nestjs/common';
import { FilesController } from '../../core/files/files.controller.js';
import { VolumeFiles } from './volume-files.js';

@Controller('1.0/storage-pools/:pool/volumes/:type/:volume/files')
export class VolumeFilesController extends FilesController {
  constructor(@Inject(VolumeFiles) files: VolumeFiles) {
    super(files);
  }
}
