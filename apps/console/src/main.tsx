import '@incus/base/dispose-symbols.js';
import { QueryClientProvider } from '@tanstack/react-query';
import { RouterProvider } from '@tanstack/react-router';
import { createRoot } from 'react-dom/client';
import { queryClient } from './api/queries.js';
import { router } from './shell/router.js';
import { followTheme } from './ui/theme.js';
import './styles/tokens.css';
import './styles/base.css';
import './styles/controls.css';
import './styles/content.css';
import './styles/overlays.css';
import './styles/editor.css';
import './styles/charts.css';
import './styles/shell.css';
import './styles/tray.css';

followTheme();
createRoot(document.getElementById('root')!).render(
  <QueryClientProvider client={queryClient}>
    <RouterProvider router={router} />
  </QueryClientProvider>,
);
