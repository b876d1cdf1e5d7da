importScripts('https://school.example/client-sw.js');
