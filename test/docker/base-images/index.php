<?php
header('x-served-by: ' . gethostname());
header('content-length: 0');
