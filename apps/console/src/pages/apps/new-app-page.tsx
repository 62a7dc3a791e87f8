import type { ReactNode } from 'react';
import { Page } from '../../ui/page.js';
import { AppEditor } from './app-editor.js';
import { APPS } from './stacks.js';
import './apps.css';
import { EMPTY_DRAFT } from './draft.js';

export const NewAppPage = (): ReactNode => (
  <Page title="New app" parent={APPS} manual="instances/compose">
    <AppEditor initial={EMPTY_DRAFT} />
  </Page>
);
