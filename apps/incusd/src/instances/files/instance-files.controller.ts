import { Controller, Inject } from '@nestjs/common';
import { FilesController } from '../../core/files/files.controller.js';
import { InstanceFiles } from './instance-files.js';

@Controller('1.0/instances/:name/files')
export class InstanceFilesController extends FilesController {
  constructor(@Inject(InstanceFiles) files: InstanceFiles) {
    super(files);
  }
}
