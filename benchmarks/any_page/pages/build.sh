fedbus artifacts build --model cnn.py:model --train full -o public/cnn
