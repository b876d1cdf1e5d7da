import fedbus from 'fedbus-client/vite';

export default { plugins: [fedbus({ engines: 'https://school.example' })] };
