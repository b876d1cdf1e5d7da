import { StrictMode } from 'react';
import { createRoot } from 'react-dom/client';
import { TakePart } from './TakePart.jsx';

createRoot(document.getElementById('root')).render(
  <StrictMode>
    <TakePart gateway="https://school.example" token="TOKEN" />
  </StrictMode>,
);
