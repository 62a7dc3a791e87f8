import { Module } from '@nestjs/common';
import { DocumentationController, WebInterfaceController } from './web-pages.controller.js';

@Module({ controllers: [WebInterfaceController, DocumentationController] })
export class WebPagesModule {}
