import { Controller, Get, Head } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { notFound } from '@incus/base/fault.js';
import { type Pages, Settings } from '../config/settings.js';
import { redirect, type Reply } from '../http/reply.js';
import { HttpRequest } from '../http/request.js';
import { BuiltInSite, type SiteKind } from './built-in-site.js';
import { ForeignSite } from './foreign-site.js';
import { hasSite, type Site } from './site.js';

/** Pages are for everybody: what they show, they ask the API for. */
abstract class WebPagesController {
  private readonly site: Site;

  constructor(
    private readonly base: string,
    private readonly pages: Pages,
    kind: SiteKind,
  ) {
    this.site = pages.isBuiltIn ? new BuiltInSite(pages.folder, kind) : new ForeignSite(pages.folder);
  }

  @Get()
  @RouteConfig({ anonymous: true, linked: true })
  async start(): Promise<Reply> {
    if (!(await hasSite(this.pages.folder))) throw notFound('not found');
    return redirect(`${this.base}/`);
  }

  @Get('*')
  @RouteConfig({ anonymous: true, linked: true })
  page(@HttpRequest request: FastifyRequest): Promise<Reply> {
    return this.site.answer((request.params as { readonly '*'?: string })['*'] ?? '', request.headers);
  }

  @Head('*')
  @RouteConfig({ anonymous: true, linked: true })
  head(@HttpRequest request: FastifyRequest): Promise<Reply> {
    return this.page(request);
  }
}

@Controller('ui')
export class WebInterfaceController extends WebPagesController {
  constructor(@Settings { webInterface }: Settings) {
    super('/ui', webInterface, 'application');
  }
}

@Controller('documentation')
export class DocumentationController extends WebPagesController {
  constructor(@Settings { documentation }: Settings) {
    super('/documentation', documentation, 'documents');
  }
}
