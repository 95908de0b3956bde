FROM debian:trixie-slim
RUN apt-get update && apt-get install -y --no-install-recommends apache2 libapache2-mod-php \
    && rm /var/www/html/index.html \
    && ln -sf /dev/stdout /var/log/apache2/access.log && ln -sf /dev/stderr /var/log/apache2/error.log
COPY apache-foreground.sh /usr/local/bin/apache2-foreground
COPY entrypoint.sh /usr/local/bin/docker-php-entrypoint
ENV MAIN_PROGRAM=apache2-foreground
STOPSIGNAL SIGWINCH
WORKDIR /var/www/html
ENTRYPOINT ["docker-php-entrypoint"]
CMD ["apache2-foreground"]
