// npm install vite react react-dom https://school.example/fedbus-client.tgz
// Without this line, the development server loses the package's worker.
export default { optimizeDeps: { exclude: ['fedbus-client'] } };
