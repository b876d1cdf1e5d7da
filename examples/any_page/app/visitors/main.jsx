import { StrictMode, useState } from 'react';
import { createRoot } from 'react-dom/client';
import { AskTheModel } from '../AskTheModel.jsx';

function Shop() {
  const [arrived, setArrived] = useState(0);
  return (
    <>
      <AskTheModel
        gateway="https://school.example"
        token="TOKEN"
        owner="Acme"
        words={{ title: 'What is in your photo?' }}
        onChange={({ visitor }) => setArrived(visitor?.status.arrived ?? 0)}
      />
      <p>Your points: {arrived}</p>
    </>
  );
}

createRoot(document.getElementById('root')).render(<StrictMode><Shop /></StrictMode>);
